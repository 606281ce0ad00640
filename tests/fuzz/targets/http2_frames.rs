#![no_main]

kvorum_fuzz::target!(http2_frames);
