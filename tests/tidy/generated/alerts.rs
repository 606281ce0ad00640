//! Generates the alerts' runbooks in docs/operate/monitoring.md from the chart's rules.
//!
//! The severity, delay, summary and threshold come from the rule, and the rest from its comments `# Unit:` and
//! `# Action:`. Those are comments because Prometheus rejects unknown fields, and would send an annotation to the pager.

use std::fs;

use serde::Deserialize;

use super::{compare_tables, link_from_section};
use crate::source::root;

const RULES: &str = "charts/kvorum-operator/files/alerts.yaml";

#[derive(Deserialize)]
struct RuleFile {
    groups: Vec<Group>,
}

#[derive(Deserialize)]
struct Group {
    name: String,
    rules: Vec<Rule>,
}

#[derive(Deserialize)]
struct Rule {
    alert: String,
    expr: String,
    #[serde(rename = "for")]
    delay: String,
    labels: Labels,
    annotations: Annotations,
}

#[derive(Deserialize)]
struct Labels {
    severity: String,
}

#[derive(Deserialize)]
struct Annotations {
    summary: String,
}

impl Rule {
    /// Returns the number that `monitoring.alerts.overrides` can replace.
    fn threshold(&self) -> Option<&str> {
        let (comparison, number) = self.expr.rsplit_once(' ')?;
        (comparison.ends_with(['<', '>']) && number.parse::<f64>().is_ok()).then_some(number)
    }

    /// Returns the comment `# KEY: ...` of this rule, which ends at the next line of YAML.
    fn comment(&self, source: &str, key: &str) -> Result<String, String> {
        let (_, rest) = source.split_once(&format!("- alert: {}\n", self.alert)).unwrap_or_default();
        let lines = rest.lines().map(str::trim).take_while(|line| !line.starts_with("- "));
        let start = format!("# {key}: ");
        let comment = lines.skip_while(|line| !line.starts_with(&start));
        let text = Vec::from_iter(comment.map_while(|line| line.strip_prefix("# "))).join(" ");
        let text = text.strip_prefix(&format!("{key}: ")).map(link_from_section);
        text.ok_or_else(|| format!("{} needs a comment `{start}...`: see the top of {RULES}", self.alert))
    }

    /// The chart's `runbook_url` links to the heading.
    fn runbook(&self, source: &str) -> Result<String, String> {
        let (initial, rest) = self.labels.severity.split_at(1);
        let severity = initial.to_uppercase() + rest;
        let delay = self.delay.replace('m', " min");
        let threshold = match self.threshold() {
            Some(number) => format!(" Threshold: {number} {}", self.comment(source, "Unit")?),
            None => String::new(),
        };
        let action = self.comment(source, "Action")?;
        let summary = &self.annotations.summary;
        Ok(format!(
            "### {}\n\n**{severity} after {delay}.** {summary}{threshold}\n\n{action}\n\n",
            self.alert
        ))
    }
}

fn runbooks(source: &str) -> Result<String, String> {
    let file: RuleFile = serde_yaml::from_str(source).map_err(|error| format!("{RULES}: {error}"))?;
    let mut text = "\n".to_owned();
    for group in file.groups {
        // `kvorum-backups` becomes "Backup alerts".
        let (initial, rest) = group.name.trim_start_matches("kvorum-").trim_end_matches('s').split_at(1);
        text += &format!("## {}{rest} alerts\n\n", initial.to_uppercase());
        for rule in group.rules {
            text += &rule.runbook(source)?;
        }
    }
    Ok(text)
}

#[test]
fn the_runbooks_match_the_alerts() {
    let source = fs::read_to_string(root().join(RULES)).expect("the file exists");
    let runbooks = runbooks(&source).unwrap_or_else(|error| panic!("{error}"));
    compare_tables("docs/operate/monitoring.md", &[("alerts", runbooks)]);
}

#[test]
fn an_alert_needs_its_own_action_and_the_unit_of_its_threshold() {
    let rule = |name: &str, unit: &str, action: &str| {
        format!(
            "  - alert: {name}\n    {unit}\n    expr: used > 0.5\n    for: 5m\n    labels: {{severity: warning}}\n    \
             {action}\n    annotations: {{summary: It is full.}}\n"
        )
    };
    let file = |rules: &[String]| format!("groups:\n- name: kvorum-disks\n  rules:\n{}", rules.concat());
    let unit = "# Unit: percent.";
    let action = "# Action: Free\n    # [space](docs/fix/full.md).";
    assert_eq!(
        runbooks(&file(&[rule("Full", unit, action)])).expect("the rule is complete"),
        "\n## Disk alerts\n\n### Full\n\n**Warning after 5 min.** It is full. Threshold: 0.5 percent.\n\n\
         Free [space](../fix/full.md).\n\n"
    );
    for (incomplete, key) in [(rule("Full", "", action), "Unit"), (rule("Full", unit, ""), "Action")] {
        let error =
            runbooks(&file(&[incomplete, rule("Next", unit, action)])).expect_err("a comment is missing");
        assert!(error.starts_with(&format!("Full needs a comment `# {key}: ")), "{error}");
    }
}
