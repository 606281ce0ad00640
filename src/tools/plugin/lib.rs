//! The kubectl kvorum plugin.
