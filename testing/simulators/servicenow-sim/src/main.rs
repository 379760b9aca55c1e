//! `servicenow-sim [PORT] [SEED]`: a simulated instance on loopback. Prints its URL, and runs until it is killed.

use std::io::Write as _;

use highwater_servicenow_sim::{Simulator, serve};
use tokio::net::TcpListener;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args().skip(1);
    let usage = |_| "usage: servicenow-sim [PORT] [SEED]";
    let port: u16 = arguments.next().map_or(Ok(0), |port| port.parse()).map_err(usage)?;
    let seed = arguments.next().map_or(Ok(0), |seed| seed.parse()).map_err(usage)?;
    let listener = TcpListener::bind(("127.0.0.1", port)).await?;
    let simulator = Simulator::new(seed);
    simulator.instance().set_clock(jiff::Timestamp::now().as_millisecond());
    writeln!(std::io::stdout(), "http://{}", listener.local_addr()?)?;
    Ok(serve(listener, simulator).await?)
}
