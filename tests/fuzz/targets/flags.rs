#![no_main]

kvorum_fuzz::target!(flags, config_file);
