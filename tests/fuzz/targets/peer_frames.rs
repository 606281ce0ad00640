#![no_main]

kvorum_fuzz::target!(peer_frames, log_commands);
