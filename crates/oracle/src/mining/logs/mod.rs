pub mod inventory;
pub mod plan;
pub mod safe_end;
pub mod survey;
pub mod topology;
pub mod window;
