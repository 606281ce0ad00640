//! Evaluates the health checks in manifests/gitops. The table test in tests/tidy shares this file.
//!
//! Argo CD's checks run in Lua 5.1 with only the functions that Argo CD allows, and Flux's in the CEL evaluator that the
//! operator uses.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, anyhow, ensure};
use kube::core::cel::cel;
use serde_json::Value;

/// Defines `check(script, object)`, which prints the health. Argo CD has no string library, so strings have no methods.
const LUA_PRELUDE: &str = "
getmetatable('').__index = nil
local modules = {os = {time = os.time, date = os.date}}
function check(script, object)
  local globals = {obj = object, ipairs = ipairs, require = function(name) return modules[name] end}
  local health = setfenv(assert(loadstring(script)), globals)()
  assert(type(health.message) == 'string')
  print(health.status)
end
";

/// Returns Argo CD's and then Flux's health of each object, such as `Healthy Current`. `root` is the repository.
pub(crate) fn evaluate(root: &Path, objects: &[Value]) -> Result<Vec<String>> {
    let argo = argo_health(&read_rules(root, "argocd")?, objects)?;
    let flux = flux_health(&read_rules(root, "flux")?, objects)?;
    ensure!(argo.len() == flux.len(), "Lua printed {} results for {} objects", argo.len(), flux.len());
    Ok(argo.iter().zip(flux).map(|(argo, flux)| format!("{argo} {flux}")).collect())
}

pub(crate) fn read_rules(root: &Path, tool: &str) -> Result<Value> {
    let text = fs::read_to_string(root.join(format!("manifests/gitops/{tool}-health.yaml")))?;
    Ok(serde_yaml::from_str(&text)?)
}

fn kind(object: &Value) -> &str {
    object["kind"].as_str().unwrap_or_default()
}

fn to_lua(value: &Value) -> String {
    let string =
        |text: &str| format!("'{}'", String::from_iter(text.bytes().map(|byte| format!("\\{byte:03}"))));
    let table = |entries: Vec<String>| format!("{{{}}}", entries.join(","));
    match value {
        Value::Null => "nil".to_owned(),
        Value::Bool(_) | Value::Number(_) => value.to_string(),
        Value::String(text) => string(text),
        Value::Array(items) => table(items.iter().map(to_lua).collect()),
        Value::Object(fields) => table(
            fields.iter().map(|(name, value)| format!("[{}]={}", string(name), to_lua(value))).collect(),
        ),
    }
}

fn argo_health(rules: &Value, objects: &[Value]) -> Result<Vec<String>> {
    let mut program = format!("{LUA_PRELUDE}scripts = {}\n", to_lua(&rules["data"]));
    for object in objects {
        let key = format!("resource.customizations.health.kvorum.dev_{}", kind(object));
        program += &format!("check(scripts['{key}'], {})\n", to_lua(object));
    }
    let script = tempfile::NamedTempFile::new()?;
    fs::write(&script, program)?;
    let output = Command::new("lua5.1").arg(script.path()).output().context("cannot run lua5.1")?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?.lines().map(str::to_owned).collect())
}

fn flux_health(rules: &Value, objects: &[Value]) -> Result<Vec<&'static str>> {
    let mut checks = BTreeMap::new();
    for rule in rules["spec"]["healthCheckExprs"].as_array().context("there are no rules")? {
        let compile = |field: &str| {
            cel::Program::compile(rule[field].as_str().unwrap_or_default())
                .map_err(|error| anyhow!("{field}: {error}"))
        };
        checks.insert(kind(rule), [(compile("failed")?, "Failed"), (compile("current")?, "Current")]);
    }
    let classify = |object| first_match(checks.get(kind(object)).context("the kind has no rule")?, object);
    objects.iter().map(classify).collect()
}

/// Follows the order of Flux's status evaluator.
fn first_match(checks: &[(cel::Program, &'static str)], object: &Value) -> Result<&'static str> {
    if object["status"]["observedGeneration"] != object["metadata"]["generation"] {
        return Ok("InProgress");
    }
    let mut context = cel::Context::default();
    context.add_variable("status", &object["status"]).map_err(|error| anyhow!("{error}"))?;
    for (program, health) in checks {
        match program.execute(&context) {
            Ok(cel::Value::Bool(true)) => return Ok(health),
            Ok(cel::Value::Bool(false)) => {}
            other => return Err(anyhow!("the check for {health} gives {other:?} for {object}")),
        }
    }
    Ok("InProgress")
}
