//! Backups, change archives, restore and migration.
