//! Validates the flags of distributed tracing.

use http::Uri;
use kvorum_flags::Settings;

use super::notes::Advice;
use crate::rpc::{SAMPLING_RATE_MAX, TracingOptions};

/// Returns `None` if tracing is off. As in etcd, an unusable address does not keep the member from serving.
pub(super) fn tracing_options(
    settings: &Settings,
    advice: &mut Vec<Advice>,
) -> Result<Option<TracingOptions>, String> {
    if !settings.bool("enable-distributed-tracing") {
        return Ok(None);
    }
    let sampling_rate = sampling_rate(settings.int("distributed-tracing-sampling-rate"))?;
    let address = settings.text("distributed-tracing-address");
    let Some(collector) = collector(&address) else {
        advice.push(Advice::Warning(format!(
            "distributed tracing is off, because --distributed-tracing-address={address} is not HOST:PORT; \
             set it to a collector's plaintext OTLP port for gRPC, such as localhost:4317"
        )));
        return Ok(None);
    };
    let instance_id = settings.text("distributed-tracing-instance-id");
    Ok(Some(TracingOptions {
        collector,
        service_name: settings.text("distributed-tracing-service-name"),
        instance_id: if instance_id.is_empty() { settings.text("name") } else { instance_id },
        sampling_rate,
    }))
}

fn sampling_rate(rate: i64) -> Result<u32, String> {
    let problem = match u32::try_from(rate) {
        Ok(rate) if rate <= SAMPLING_RATE_MAX => return Ok(rate),
        _ if rate < 0 => "tracing sampling rate must be positive".to_owned(),
        _ => format!("tracing sampling rate must be less than {SAMPLING_RATE_MAX}"),
    };
    Err(format!(
        "distributed tracing configuration is not valid: ({problem}); \
         --distributed-tracing-sampling-rate={rate} must be from 0 to {SAMPLING_RATE_MAX}"
    ))
}

/// Accepts `HOST:PORT`, also as a target of grpc-go or as a URL.
fn collector(address: &str) -> Option<Uri> {
    let host_port = address.strip_prefix("dns:///").or(address.strip_prefix("http://")).unwrap_or(address);
    let uri: Uri = format!("http://{host_port}").parse().ok()?;
    let has_host = uri.host().is_some_and(|host| !host.is_empty());
    (has_host && uri.port().is_some() && uri.path() == "/").then_some(uri)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(file: &str) -> (Result<Option<TracingOptions>, String>, Vec<Advice>) {
        let mut advice = Vec::new();
        let options = tracing_options(&kvorum_flags::from_file(file).unwrap(), &mut advice);
        (options, advice)
    }

    #[test]
    fn tracing_has_etcds_defaults_and_names_the_member() {
        assert_eq!(load("distributed-tracing-sampling-rate: -1").0, Ok(None));
        let expected = TracingOptions {
            collector: Uri::from_static("http://localhost:4317"),
            service_name: "etcd".to_owned(),
            instance_id: "db-0".to_owned(),
            sampling_rate: 0,
        };
        for flag in ["enable-distributed-tracing", "experimental-enable-distributed-tracing"] {
            assert_eq!(load(&format!("name: db-0\n{flag}: true")).0, Ok(Some(expected.clone())));
        }
    }

    #[test]
    fn the_sampling_rate_is_from_none_to_all_calls() {
        assert_eq!([0, 1_000_000].map(sampling_rate), [Ok(0), Ok(1_000_000)]);
        assert!(sampling_rate(-1).unwrap_err().contains("must be positive"));
        assert!(sampling_rate(1_000_001).unwrap_err().contains("must be less than 1000000"));
    }

    #[test]
    fn an_unusable_address_turns_tracing_off_with_a_warning() {
        for address in ["otel:4317", "[::1]:4317", "http://otel:4317", "dns:///otel:4317"] {
            assert_eq!(collector(address).and_then(|uri| uri.port_u16()), Some(4317), "{address}");
        }
        for address in ["", "otel", ":4317", "https://otel:4317", "otel:4318/v1/traces", "unix:///otel"] {
            assert_eq!(collector(address), None, "{address}");
        }
        let (options, advice) = load("enable-distributed-tracing: true\ndistributed-tracing-address: otel");
        assert_eq!(options, Ok(None));
        assert!(format!("{advice:?}").contains("is not HOST:PORT"), "{advice:?}");
    }
}
