//! Metrics, logs and traces.

use crate::{Flag, Releases};

pub(super) const MONITORING: &[Flag] = &[
    Flag::bool("enable-pprof", "false")
        .accepted("serve Go profiles at /debug/pprof; Kvorum has none")
        .help("Serve profiles."),
    Flag::text("metrics", "basic")
        .range("basic or extensive")
        .help("Level of detail of the metrics. extensive adds gRPC latency histograms."),
    Flag::urls("listen-metrics-urls", "")
        .range("IP address or localhost")
        .help("Additional addresses for /metrics, /health, /livez and /readyz."),
    Flag::duration("warning-unary-request-duration", "300ms")
        .releases(Releases::Since36)
        .help("Log a warning if a unary request takes longer than this."),
];

pub(super) const LOGGING: &[Flag] = &[
    Flag::text("logger", "zap").range("zap").help("Logger to emulate. Only zap is supported."),
    Flag::list("log-outputs", "default")
        .range("default, stderr, stdout, systemd/journal, or files")
        .help("Log destinations; default and systemd/journal mean stderr."),
    Flag::text("log-level", "info")
        .range("debug, info, warn, error, panic or fatal")
        .help("Minimum log level."),
    Flag::text("log-format", "json").releases(Releases::Since36).range("json or console").help("Log format."),
    Flag::bool("enable-log-rotation", "false").help("Rotate a single log file."),
    Flag::text(
        "log-rotation-config-json",
        r#"{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}"#,
    )
    .help("Log rotation settings, as JSON."),
    Flag::text("kvorum-audit-log", "").releases(Releases::Kvorum).range("stdout, stderr or a file").help(
        "Record writes and administrative calls there, as JSON and without values or secrets. A file follows \
         --enable-log-rotation.",
    ),
];

pub(super) const TRACING: &[Flag] = &[
    Flag::bool("enable-distributed-tracing", "false")
        .releases(Releases::Since36)
        .help("Export the spans of sampled calls to an OpenTelemetry collector."),
    Flag::text("distributed-tracing-address", "localhost:4317")
        .releases(Releases::Since36)
        .range("HOST:PORT")
        .help("Address of the collector, which must accept OTLP over plaintext gRPC."),
    Flag::text("distributed-tracing-service-name", "etcd")
        .releases(Releases::Since36)
        .help("Service name in spans."),
    Flag::text("distributed-tracing-instance-id", "")
        .releases(Releases::Since36)
        .help("Instance ID in spans. Defaults to the member's name."),
    Flag::int("distributed-tracing-sampling-rate", "0")
        .releases(Releases::Since36)
        .range("0 to 1000000")
        .help("Sampled calls per million. A call that is part of a trace follows its caller's decision instead."),
];
