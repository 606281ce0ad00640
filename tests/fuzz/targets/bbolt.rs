#![no_main]

kvorum_fuzz::target!(bbolt);
