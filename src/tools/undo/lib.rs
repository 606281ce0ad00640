//! Reads the past of keys, and returns a prefix to an earlier point.
