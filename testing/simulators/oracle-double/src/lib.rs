//! A server that implements Oracle's wire protocol on top of a simulated database.
//!
//! [`Double`] implements the listener and the protocol, and is tested with real drivers.
//! [`Instance`] is its backend and answers SQL from a
//! [`Simulation`](highwater_oracle_sim::Simulation). It evaluates queries itself, so a wrong WHERE
//! clause returns wrong rows. Invalid SQL and missing [`Grants`] get Oracle's error. SQL that it
//! does not implement is rejected too.
//!
//! Tests with this server verify what a client sends and how it handles the responses. They do not
//! prove that Oracle gives those responses.
//!
//! ```
//! use std::sync::Arc;
//!
//! use highwater_oracle_double::{Double, Instance, ListenerConfig};
//! use highwater_oracle_sim::{Simulation, SimulationSettings};
//!
//! let instance = Instance::new(Simulation::at(SimulationSettings::seeded(7), 500));
//! let double = Double::start(ListenerConfig::default(), Arc::new(instance))?;
//! println!("c##cdc/secret@127.0.0.1:{}/ORCL", double.port());
//! # Ok::<(), std::io::Error>(())
//! ```

mod instance;
mod sql;
mod tns;

pub use instance::{Grants, Instance, InstanceState};
pub use tns::{
    Backend, Column, ColumnType, Double, Fault, ListenerConfig, Ora, Profile, Reply, Rows,
    Statements, Value,
};
