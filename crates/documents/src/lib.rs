//! Joins the rows of several tables into documents, for a store of keys and values.
