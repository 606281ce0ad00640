//! The import graphs of the larger crates: their parts form layers, and cycles stay small.

use std::collections::{BTreeMap, BTreeSet};

use crate::source::{self, Source};

const STORAGE: &str = "server/storage/";
const STATE: &str = "server/state/";
const DAEMON: &str = "server/daemon/";
const RAFT: &str = "server/raft/";
const BOOTSTRAP: &str = "server/bootstrap/";
const PLANNER: &str = "operator/planner/";
const BACKUP: &str = "tools/backup/";
const CTL: &str = "tools/ctl/";
const CYCLE_FILES_MAX: usize = 5;

/// The modules that the planner's observed state may import. None of them makes a decision.
const FACTS: &[&str] = &["observed", "names", "settings", "condition", "helper"];

/// The Raft crate's top-level modules. Each may import only those before it.
const RAFT_LAYERS: &[&str] = &[
    "error",
    "timing",
    "host",
    "types",
    "codec",
    "node",
    "pending",
    "transport",
    "legacy",
    "lease",
    "resources",
    "transfer",
    "log",
    "election",
    "replication",
    "repair",
    "membership",
    "requests",
    "recovery",
    "monitor",
    "peer_server",
    "handle",
    "import_queue",
    "import_build",
    "start",
];

/// The same for the storage crate.
const STORAGE_LAYERS: &[&str] = &[
    "version",
    "limits",
    "compression",
    "fs",
    "fs_forgetful",
    "ballast",
    "wal",
    "segments",
    "checkpoint",
    "checkpoint_stream",
    "pin_files",
    "layout",
    "read_only",
    "volume",
    "document",
    "copy",
    "etcd_files",
    "etcd_archive",
    "staging",
    "data_dir",
];

/// The same for the state crate.
const STATE_LAYERS: &[&str] = &[
    "levels",
    "decode",
    "mvcc",
    "watch",
    "lease",
    "auth",
    "timeline",
    "tenant",
    "import",
    "replicated",
    "standby",
    "apply",
    "engine",
];

/// The same for the bootstrap crate.
const BOOTSTRAP_LAYERS: &[&str] = &[
    "legacy",
    "error",
    "host",
    "flags",
    "directory",
    "decide",
    "status",
    "peers",
    "members",
    "steps",
    "offline",
    "bootstrapper",
    "lifecycle",
];

/// The same for the backup crate. `format` precedes everything that reaches a store or a cluster.
const BACKUP_LAYERS: &[&str] = &[
    "error",
    "progress",
    "pipe",
    "encryption",
    "format",
    "succession",
    "store",
    "segments",
    "download",
    "zip",
    "packed",
    "snapshot_file",
    "base",
    "scanner",
    "catalog",
    "legacy",
    "history",
    "member",
    "rules",
    "digest",
    "upload",
    "drilled_keys",
    "plaintext",
    "retention",
    "save",
    "archive",
    "restore",
    "inspect",
    "fetch",
    "drill",
    "past",
];

/// The same for kvorumctl.
const CTL_LAYERS: &[&str] = &["base", "etcdctl", "kvorum", "offline", "tree"];

/// The same for the daemon crate, with the modules of the API one by one. `mod` stands for a directory's own file.
const DAEMON_LAYERS: &[&str] = &[
    "permissions",
    "rpc/wire/codes",
    "rpc/wire/refusals",
    "rpc/wire/overlaps",
    "rpc/wire/parse",
    "rpc/wire/status",
    "rpc/wire/framing",
    "rpc/wire/protocol",
    "rpc/wire/header",
    "rpc/wire/responses",
    "rpc/wire/mod",
    "rpc/limits/mod",
    "rpc/limits/scheduler",
    "rpc/limits/shares",
    "rpc/limits/memory",
    "rpc/limits/reads",
    "rpc/pipeline/observe",
    "rpc/pipeline/access",
    "rpc/pipeline/route_audit",
    "rpc/pipeline/admission",
    "rpc/pipeline/meter",
    "rpc/pipeline/dispatch",
    "rpc/pipeline/encoding",
    "rpc/pipeline/middleware",
    "rpc/pipeline/mod",
    "rpc/gateway",
    "rpc/services/consensus",
    "rpc/services/tenant_quota",
    "rpc/services/quota",
    "rpc/services/range_stream",
    "rpc/services/kv",
    "rpc/services/lease",
    "rpc/services/watch",
    "rpc/services/forward",
    "rpc/services/concurrency",
    "rpc/services/cluster",
    "rpc/services/drain",
    "rpc/services/downgrade",
    "rpc/services/snapshot",
    "rpc/services/maintenance",
    "rpc/services/auth",
    "rpc/services/standby",
    "rpc/services/tenants",
    "rpc/services/timeline",
    "rpc/services/backup",
    "rpc/services/usage",
    "rpc/services/health",
    "rpc/services/methods",
    "rpc/services/mod",
    "rpc/mod",
    "server",
    "program",
];

#[test]
fn decisions_read_the_last_status_only_through_the_memory() {
    let mut readers = Vec::new();
    for file in source::all() {
        let Some(path) = file.path.strip_prefix(PLANNER) else { continue };
        // `report` and each `status.rs` derive the next status from the last one.
        let may_read =
            path == "observed/memory.rs" || path.starts_with("report/") || path.ends_with("/status.rs");
        let is_read = |line: &String| line.contains("last_status") && !line.contains("last_status: ");
        if !may_read && file.code.iter().any(is_read) {
            readers.push(file.path);
        }
    }
    assert!(readers.is_empty(), "{readers:?} read Observed::last_status: add what they need to Memory");
}

#[test]
fn only_assess_reads_the_annotations_that_give_a_volume_its_role() {
    let mut readers = Vec::new();
    for file in source::all() {
        let Some(path) = file.path.strip_prefix(PLANNER) else { continue };
        let may_read = path.starts_with("assess/") || path.starts_with("observed/");
        let is_read = |line: &String| {
            line.replace("..", "").split('.').skip(1).any(|rest| {
                let after = rest.trim_start_matches(|c: char| c.is_alphanumeric() || c == '_');
                ["retired", "owner", "grant"].contains(&&rest[..rest.len() - after.len()])
                    && !after.starts_with('(')
            })
        };
        if !may_read && file.code.iter().any(is_read) {
            readers.push(file.path);
        }
    }
    assert!(
        readers.is_empty(),
        "{readers:?} read `retired`, `owner` or `grant`: ask assess for the VolumeRole"
    );
}

/// A module path below the crate root, such as `["log", "store"]`.
type Module = Vec<String>;
type Graph = BTreeMap<Module, BTreeSet<Module>>;

fn module_of(file: &Source) -> Module {
    let path = [STORAGE, STATE, DAEMON, RAFT, BOOTSTRAP, PLANNER, BACKUP, CTL]
        .iter()
        .fold(file.path.trim_end_matches(".rs"), |path, root| path.trim_start_matches(root));
    path.split('/').filter(|part| !["lib", "mod"].contains(part)).map(str::to_owned).collect()
}

/// Returns every path in the code, with `a::{b, c}` expanded to `a::b` and `a::c`.
fn paths(code: &str) -> Vec<Module> {
    let (mut found, mut groups, mut path) = (Vec::new(), Vec::<Module>::new(), Module::new());
    let mut rest = code.trim_start();
    while let Some(first) = rest.chars().next() {
        let word = rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len());
        let (token, after) = rest.split_at(if word > 0 { word } else { first.len_utf8() });
        rest = after.trim_start();
        if word > 0 {
            path.push(token.to_owned());
            if let Some(after) = rest.strip_prefix("::") {
                rest = after;
                continue;
            }
        }
        if token == "{" {
            groups.push(path.clone());
        } else if token == "}" {
            groups.pop();
        } else if !path.is_empty() {
            found.push([groups.concat(), path.clone()].concat());
        }
        path.clear();
    }
    found.retain(|path| path.len() > 1);
    found
}

/// Returns the file that `path` refers to from `module`, unless it is outside the crate. An item that the crate root
/// re-exports counts as an import of the root.
fn resolve(module: &Module, path: &[String], modules: &BTreeSet<Module>) -> Option<Module> {
    let mut target = module.clone();
    let is_child = modules.contains(&[module.as_slice(), &path[..1]].concat());
    if !is_child && !["crate", "super", "self"].contains(&path[0].as_str()) {
        return None;
    }
    for part in path {
        match part.as_str() {
            "crate" => target.clear(),
            "super" => drop(target.pop()),
            "self" => {}
            _ => target.push(part.clone()),
        }
    }
    (0..=target.len()).rev().map(|length| target[..length].to_vec()).find(|prefix| modules.contains(prefix))
}

fn graph(files: &[Source]) -> Graph {
    let modules: BTreeSet<_> = files.iter().map(module_of).collect();
    let imports = |file: &Source| {
        let module = module_of(file);
        // The path in a visibility imports nothing.
        let paths = paths(&file.code.join("\n").replace("pub(in crate::", "pub(in "));
        let targets = paths.iter().filter_map(|path| resolve(&module, path, &modules)).collect();
        (module, targets)
    };
    files.iter().map(imports).collect()
}

fn crate_graph(directory: &str) -> Graph {
    let mut files = source::all();
    files.retain(|file| file.path.starts_with(directory));
    graph(&files)
}

fn reachable<'a>(graph: &'a Graph, from: &'a Module) -> BTreeSet<&'a Module> {
    let (mut seen, mut stack) = (BTreeSet::from([from]), vec![from]);
    while let Some(module) = stack.pop() {
        stack.extend(graph[module].iter().filter(|next| seen.insert(*next)));
    }
    seen
}

/// Returns the largest set of files that all import each other, directly or not.
fn largest_cycle(graph: &Graph) -> Vec<String> {
    let reach: BTreeMap<_, _> = graph.keys().map(|module| (module, reachable(graph, module))).collect();
    let cycle = |module| {
        reach[module]
            .iter()
            .filter(|other| reach[*other].contains(module))
            .map(|other| other.join("::"))
            .collect()
    };
    graph.keys().map(cycle).max_by_key(Vec::len).unwrap_or_default()
}

#[test]
fn no_import_cycle_is_large() {
    for directory in [RAFT, BOOTSTRAP, PLANNER, CTL] {
        let cycle = largest_cycle(&crate_graph(directory));
        assert!(!cycle.is_empty(), "no file matches src/{directory}");
        assert!(
            cycle.len() <= CYCLE_FILES_MAX,
            "more than {CYCLE_FILES_MAX} files import each other: {cycle:?}"
        );
    }
}

#[test]
fn storage_and_state_have_no_import_cycle() {
    for directory in [STORAGE, STATE] {
        let cycle = largest_cycle(&crate_graph(directory));
        assert_eq!(cycle.len(), 1, "these files of src/{directory} import each other: {cycle:?}");
    }
}

#[test]
fn the_planning_rules_have_no_import_cycle() {
    let mut graph = crate_graph(PLANNER);
    let is_rule = |module: &Module| module.first().is_some_and(|top| top == "plan");
    graph.retain(|module, _| is_rule(module));
    graph.values_mut().for_each(|imports| imports.retain(is_rule));
    assert_eq!(largest_cycle(&graph).len(), 1, "{:?}", largest_cycle(&graph));
}

#[test]
fn the_observed_state_imports_no_decisions() {
    let graph = crate_graph(PLANNER);
    let facts = graph.iter().filter(|(module, _)| module.first().is_some_and(|top| top == "observed"));
    let imports: BTreeSet<_> = facts.flat_map(|(_, imports)| imports).map(|import| import.first()).collect();
    assert!(!imports.is_empty());
    assert!(imports.iter().all(|top| top.is_some_and(|top| FACTS.contains(&top.as_str()))), "{imports:?}");
}

#[test]
fn the_parts_of_the_storage_crate_import_only_lower_layers() {
    assert_layered(STORAGE, STORAGE_LAYERS);
}

#[test]
fn the_parts_of_the_state_crate_import_only_lower_layers() {
    assert_layered(STATE, STATE_LAYERS);
}

#[test]
fn the_parts_of_the_raft_crate_import_only_lower_layers() {
    assert_layered(RAFT, RAFT_LAYERS);
}

#[test]
fn the_parts_of_the_bootstrap_crate_import_only_lower_layers() {
    assert_layered(BOOTSTRAP, BOOTSTRAP_LAYERS);
}

#[test]
fn the_parts_of_the_backup_crate_import_only_lower_layers() {
    assert_layered(BACKUP, BACKUP_LAYERS);
}

#[test]
fn the_parts_of_kvorumctl_import_only_lower_layers() {
    assert_layered(CTL, CTL_LAYERS);
}

#[test]
fn the_parts_of_the_api_import_only_lower_layers() {
    assert_layered(DAEMON, DAEMON_LAYERS);
}

#[test]
fn no_two_types_of_the_api_share_a_name() {
    let mut files_by_name = BTreeMap::<String, Vec<String>>::new();
    for file in source::all().iter().filter(|file| file.path.starts_with("server/daemon/rpc/")) {
        for name in file.code.iter().filter_map(|line| defined_type(line)) {
            files_by_name.entry(name.to_owned()).or_default().push(file.path.clone());
        }
    }
    assert!(files_by_name.contains_key("Dispatcher"));
    files_by_name.retain(|_, files| files.len() > 1);
    assert!(files_by_name.is_empty(), "rename one of each: {files_by_name:#?}");
}

/// Returns the name of the type or trait that a line defines at the top level of its file.
fn defined_type(line: &str) -> Option<&str> {
    if line.starts_with(' ') {
        return None;
    }
    let mut words = line.split(|letter: char| !letter.is_alphanumeric());
    words.find(|word| ["struct", "enum", "trait", "type"].contains(word))?;
    words.next()
}

fn assert_layered(directory: &str, layers: &[&str]) {
    let layer = |module: &Module| {
        if module.is_empty() {
            return layers.len();
        }
        let path = format!("{}/mod/", module.join("/"));
        let position = layers.iter().position(|layer| path.starts_with(&format!("{layer}/")));
        position.unwrap_or_else(|| panic!("add {} to the layers of {directory}", module.join("/")))
    };
    let mut upward = Vec::new();
    for (module, imports) in &crate_graph(directory) {
        let own = layer(module);
        let above = imports.iter().filter(|import| layer(import) > own);
        upward.extend(
            above.map(|import| format!("{} imports crate::{}", module.join("::"), import.join("::"))),
        );
    }
    assert!(upward.is_empty(), "\n{}", upward.join("\n"));
}

#[test]
fn a_cycle_is_found_through_every_form_of_import() {
    let files = [
        ("lib.rs", "mod a;\npub use a::One;"),
        ("a/mod.rs", "pub use self::b::One;"),
        ("a/b.rs", "use super::{\n    c::{self, Two},\n};"),
        ("a/c.rs", "fn f() { if true { crate::d::g::<u8>() } }"),
        ("d.rs", "use crate::{One, e};"),
        ("e.rs", "// crate::d\nuse std::d;\nconst S: &str = \"crate::d\";"),
    ];
    let files = files.map(|(path, text)| Source::new(format!("{RAFT}{path}"), text.into()));
    assert_eq!(largest_cycle(&graph(&files)), ["", "a", "a::b", "a::c", "d"]);
}
