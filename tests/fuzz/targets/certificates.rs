#![no_main]

kvorum_fuzz::target!(certificates);
