//! Describes registered metrics, from which `make generate` writes docs/reference/metrics.md.
//!
//! A scrape cannot serve that purpose, because it omits each metric that has no series yet.

use prometheus::core::Collector;

#[derive(Debug)]
pub struct Description {
    pub name: String,
    /// The type in Prometheus' text format, such as `gauge`.
    pub kind: String,
    pub labels: Vec<String>,
    pub help: String,
}

impl Description {
    /// Describes the metrics of the collectors, each of which must collect its metrics in the order of their descriptors.
    pub fn of(collectors: &[Box<dyn Collector>]) -> Vec<Description> {
        let metrics =
            collectors.iter().flat_map(|collector| collector.desc().into_iter().zip(collector.collect()));
        let descriptions = metrics.map(|(descriptor, family)| Description {
            name: descriptor.fq_name.clone(),
            kind: format!("{:?}", family.get_field_type()).to_lowercase(),
            labels: descriptor.variable_labels.clone(),
            help: descriptor.help.clone(),
        });
        descriptions.collect()
    }
}
