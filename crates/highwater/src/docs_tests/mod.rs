mod dashboard;
mod metrics_reference;
mod reference;
mod reference_commands;
mod reference_example;
