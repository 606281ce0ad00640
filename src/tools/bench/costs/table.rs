//! The tables of `costs`: one line for each row, with the worst ratio first.

use std::fmt::Write;

use crate::comparison::Server;
use crate::figures::{column_names, format_range, format_ratio, median, ratio_terms, round};

pub(super) struct Line {
    pub name: &'static str,
    pub title: &'static str,
    pub sizes: Vec<Rounds>,
}

/// The results of one row at one size.
pub(super) struct Rounds {
    pub label: String,
    /// The CPU time of a request, by server and then by round. Kvorum is first.
    pub micros: Vec<Vec<f64>>,
    /// The time of a request on Kvorum, by round.
    pub millis: Vec<f64>,
}

impl Rounds {
    /// Returns the rounds of each cell: a ratio for each server after the first, or Kvorum's CPU time if it is alone.
    fn cells(&self, servers: &[&str]) -> Vec<Vec<f64>> {
        if servers.len() == 1 {
            return self.micros.clone();
        }
        let ratios = |index: usize| -> Vec<f64> {
            let [dividends, divisors] = ratio_terms(servers, index).map(|server| &self.micros[server]);
            dividends.iter().zip(divisors).map(|(dividend, divisor)| dividend / divisor).collect()
        };
        (1..servers.len()).map(ratios).collect()
    }
}

impl Line {
    fn worst(&self, servers: &[&str]) -> f64 {
        self.sizes.iter().filter_map(|size| median(size.cells(servers).swap_remove(0))).fold(0.0, f64::max)
    }
}

/// Returns the first cell of a row's line.
pub(super) fn name_cell(name: &str) -> String {
    format!("`{name}`")
}

/// All lines must have the same number of sizes.
pub(super) fn format(servers: &[Server], mut lines: Vec<Line>) -> String {
    let names: Vec<_> = servers.iter().map(|server| server.name()).collect();
    let mut columns = column_names(&names);
    columns.retain(|column| !names.contains(column));
    let has_ratios = !columns.is_empty();
    if !has_ratios {
        columns.push("CPU us");
    }
    lines.sort_by(|a, b| b.worst(&names).total_cmp(&a.worst(&names)));
    render(&columns, &lines, if has_ratios { format_ratio } else { round }, |size| size.cells(&names))
}

/// Like [`format()`], with Kvorum's time and CPU time instead of ratios, and with the lines in their order.
pub(super) fn format_absolute(lines: &[Line]) -> String {
    render(&["ms", "CPU ms"], lines, round, |size| {
        vec![size.millis.clone(), size.micros[0].iter().map(|micros| micros / 1e3).collect()]
    })
}

/// `cells` returns the rounds of each of the `columns`, which repeat for each size.
fn render(
    columns: &[&str],
    lines: &[Line],
    figure: fn(f64) -> String,
    cells: impl Fn(&Rounds) -> Vec<Vec<f64>>,
) -> String {
    let sizes = lines.first().map_or(0, |line| line.sizes.len());
    let mut table = format!(
        "| row | request |{}\n|---|---|{}\n",
        format!(" size | {} |", columns.join(" | ")).repeat(sizes),
        format!("---|{}", "--:|".repeat(columns.len())).repeat(sizes),
    );
    for line in lines {
        let _ = write!(table, "| {} | {} |", name_cell(line.name), line.title);
        for size in &line.sizes {
            let _ = write!(table, " {} |", size.label);
            for rounds in cells(size) {
                let range = format_range(&rounds, round);
                let _ = write!(table, " {}{range} |", figure(median(rounds).unwrap_or(f64::NAN)));
            }
        }
        table.push('\n');
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(name: &'static str, sizes: &[&[&[f64]]]) -> Line {
        let size = |servers: &&[&[f64]]| Rounds {
            label: "2 keys".into(),
            micros: servers.iter().map(|rounds| rounds.to_vec()).collect(),
            millis: vec![4.0],
        };
        Line { name, title: "get", sizes: sizes.iter().map(size).collect() }
    }

    #[test]
    fn the_row_with_the_worst_ratio_at_any_size_comes_first() {
        let even = line("even", &[&[&[9.0], &[10.0]], &[&[9.0], &[10.0]]]);
        let uneven = line("uneven", &[&[&[1.0], &[10.0]], &[&[10.0, 60.0, 20.0], &[10.0, 20.0, 10.0]]]);
        assert_eq!(
            format(&[Server::Kvorum, Server::Etcd], vec![even, uneven]),
            "| row | request | size | ratio | size | ratio |\n\
             |---|---|---|--:|---|--:|\n\
             | `uneven` | get | 2 keys | **0.10** | 2 keys | **2.00** (1.00 to 3.00) |\n\
             | `even` | get | 2 keys | **0.90** | 2 keys | **0.90** |\n"
        );
    }

    #[test]
    fn the_columns_follow_the_servers() {
        let alone = format(&[Server::Kvorum], vec![line("a", &[&[&[250.0]]])]);
        assert_eq!(
            alone,
            "| row | request | size | CPU us |\n|---|---|---|--:|\n| `a` | get | 2 keys | 250 |\n"
        );
        let all = format(
            &[Server::Kvorum, Server::Etcd, Server::Earlier],
            vec![line("a", &[&[&[1.0], &[4.0], &[2.0]]])],
        );
        assert!(all.starts_with("| row | request | size | ratio | ratio to earlier |\n"), "{all}");
        assert!(all.ends_with("| **0.25** | **0.50** |\n"), "{all}");
    }

    #[test]
    fn a_row_without_etcd_has_its_time_and_cpu_time() {
        assert_eq!(
            format_absolute(&[line("a", &[&[&[2500.0]]])]),
            "| row | request | size | ms | CPU ms |\n|---|---|---|--:|--:|\n| `a` | get | 2 keys | 4.00 | 2.50 |\n"
        );
    }
}
