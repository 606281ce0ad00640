//! Checks of the repository itself: architecture rules that Cargo cannot enforce, generated files and docs.

mod architecture;
mod etcd_chart;
mod gate;
mod generated;
mod gitops;
mod imports;
mod long_tests;
mod machine_check;
mod old_releases;
mod page_budgets;
mod pages;
mod rust_api;
mod source;
mod tiers;
mod units;
