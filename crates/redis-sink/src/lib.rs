//! Keeps a copy of tables in Redis or Valkey, or invalidates an application's keys.
