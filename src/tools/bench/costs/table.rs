//! The table of `costs`: one line for each row, with the worst ratio first.

use std::fmt::Write;

use crate::comparison::Server;
use crate::figures::{column_names, format_range, format_ratio, median, round};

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
}

impl Rounds {
    /// Returns the rounds of each cell: Kvorum's ratio to each other server, or its CPU time if there is none.
    fn cells(&self) -> Vec<Vec<f64>> {
        let (ours, others) = self.micros.split_first().expect("Kvorum is always measured");
        if others.is_empty() {
            return vec![ours.clone()];
        }
        let ratios =
            |theirs: &Vec<f64>| ours.iter().zip(theirs).map(|(ours, theirs)| ours / theirs).collect();
        others.iter().map(ratios).collect()
    }
}

impl Line {
    fn worst(&self) -> f64 {
        self.sizes.iter().filter_map(|size| median(size.cells().swap_remove(0))).fold(0.0, f64::max)
    }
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
    let sizes = lines.first().map_or(0, |line| line.sizes.len());
    let mut table = format!(
        "| row | request |{}\n|---|---|{}\n",
        format!(" size | {} |", columns.join(" | ")).repeat(sizes),
        format!("---|{}", "--:|".repeat(columns.len())).repeat(sizes),
    );
    lines.sort_by(|a, b| b.worst().total_cmp(&a.worst()));
    for line in &lines {
        let _ = write!(table, "| `{}` | {} |", line.name, line.title);
        for size in &line.sizes {
            let _ = write!(table, " {} |", size.label);
            for rounds in size.cells() {
                let range = format_range(&rounds, round);
                let middle = median(rounds).unwrap_or(f64::NAN);
                let figure = if has_ratios { format_ratio(middle) } else { round(middle) };
                let _ = write!(table, " {figure}{range} |");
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
}
