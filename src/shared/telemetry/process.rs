//! The standard `process_*` metrics of the server and the operator.

use prometheus::Registry;

/// Registers the CPU time, memory, files and start time of this process. They come from `/proc`, so only Linux has them.
///
/// # Errors
/// If the registry has one of their names already.
pub fn register(registry: &Registry) -> prometheus::Result<()> {
    #[cfg(target_os = "linux")]
    registry.register(Box::new(linux::Process::new()))?;
    Ok(())
}

#[cfg(target_os = "linux")]
mod linux {
    use std::time::Duration;

    use prometheus::core::{Collector, Desc};
    use prometheus::process_collector::ProcessCollector;
    use prometheus::proto::{Counter, MetricFamily};
    use rustix::time::{ClockId, clock_gettime};

    const CPU_SECONDS: &str = "process_cpu_seconds_total";

    /// The library's collector, with a precise CPU time. The library counts whole seconds, so the rate of a quiet process
    /// would be zero with spikes.
    pub(super) struct Process(ProcessCollector);

    impl Process {
        pub(super) fn new() -> Self {
            Self(ProcessCollector::for_self())
        }
    }

    impl Collector for Process {
        fn desc(&self) -> Vec<&Desc> {
            self.0.desc()
        }

        fn collect(&self) -> Vec<MetricFamily> {
            let mut families = self.0.collect();
            let cpu = families.iter_mut().find(|family| family.name() == CPU_SECONDS);
            if let Some(metric) = cpu.and_then(|family| family.mut_metric().first_mut())
                && let Ok(used) = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime))
            {
                let mut counter = Counter::default();
                counter.set_value(used.as_secs_f64());
                metric.set_counter(counter);
            }
            families
        }
    }

    #[test]
    fn the_cpu_time_has_fractions_of_a_second() {
        let registry = prometheus::Registry::new();
        super::register(&registry).unwrap();
        let now = || Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap().as_secs_f64();
        let before = now();
        let text = prometheus::TextEncoder::new().encode_to_string(&registry.gather()).unwrap();
        let value = text.lines().find_map(|line| line.strip_prefix(CPU_SECONDS)).expect(CPU_SECONDS);
        let seconds: f64 = value.trim().parse().unwrap();
        assert!((before..=now()).contains(&seconds), "{seconds}, after {before}");
        assert!(text.contains("# TYPE process_cpu_seconds_total counter"), "{text}");
    }
}
