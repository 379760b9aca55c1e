//! Compares the tables of two databases.
