//! Filter: drops every record. With a predicate, it drops only the matching records.

use highwater_config::Config;

use crate::options::Problems;
use crate::record::Record;
use crate::record_part::RecordPart;
use crate::transform::{Applied, Transform};

#[derive(Debug)]
struct Filter;

pub(crate) fn make(_: RecordPart, _: &Config) -> Result<Box<dyn Transform>, Problems> {
    Ok(Box::new(Filter))
}

impl Transform for Filter {
    fn apply(&self, _: Record) -> Applied {
        Ok(None)
    }

    fn reroutes(&self) -> bool {
        true
    }
}
