#![no_main]

kvorum_fuzz::target!(packed);
