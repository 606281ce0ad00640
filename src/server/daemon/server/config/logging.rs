//! Validates the flags of the server log and the audit log.

use kvorum_flags::Settings;
use kvorum_telemetry::logs;

pub(super) fn log_options(settings: &Settings) -> Result<logs::Options, String> {
    match settings.text("logger").as_str() {
        "zap" => {}
        "capnslog" => return Err("--logger=capnslog is removed in v3.5".to_owned()),
        other => return Err(format!("unknown logger option {other:?}")),
    }
    let outputs = settings.list("log-outputs");
    if outputs.len() > 1 && outputs.iter().any(|output| output == "default") {
        return Err(r#"multi logoutput for "default" is not supported yet"#.to_owned());
    }
    let mut outputs: Vec<_> = outputs.iter().map(|output| logs::Output::parse(output)).collect();
    if outputs.is_empty() {
        outputs.push(logs::Output::Stderr);
    }
    if settings.bool("enable-log-rotation") {
        outputs = logs::with_rotation(outputs, &settings.text("log-rotation-config-json"))?;
    }
    Ok(logs::Options {
        level: logs::parse_level(&settings.text("log-level"))?,
        format: logs::Format::parse(&settings.text("log-format"))?,
        outputs,
    })
}

pub(super) fn audit_log(settings: &Settings) -> Result<Option<logs::Output>, String> {
    let output = match settings.text("kvorum-audit-log").as_str() {
        "" => return Ok(None),
        text @ ("true" | "false") => {
            return Err(format!(
                "--kvorum-audit-log={text} names no destination; use stdout, stderr or a file, or omit the flag"
            ));
        }
        text => logs::Output::parse(text),
    };
    let is_shared = settings.list("log-outputs").iter().any(|other| logs::Output::parse(other) == output);
    if let logs::Output::File(path) = &output
        && is_shared
    {
        return Err(format!(
            "--kvorum-audit-log={} is also in --log-outputs; use another file",
            path.display()
        ));
    }
    if !settings.bool("enable-log-rotation") {
        return Ok(Some(output));
    }
    Ok(logs::with_rotation(vec![output], &settings.text("log-rotation-config-json"))?.pop())
}
