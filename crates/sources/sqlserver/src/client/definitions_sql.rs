//! The queries that read definitions for a copy of the schema.
//!
//! They have not been run against a real server. Each follows Microsoft's page on the views that it
//! names. A `definition` is NULL for a user without `VIEW DEFINITION`.

/// Lists the columns of all user tables. The first result columns are those of
/// [`COLUMNS`](super::sql::COLUMNS).
pub(crate) const COLUMNS: &str = "SELECT col.object_id, col.column_id, col.name, \
    TYPE_NAME(col.system_type_id), TYPE_NAME(col.user_type_id), col.max_length, col.precision, \
    col.scale, col.is_nullable, col.is_computed, col.collation_name FROM sys.columns AS col \
    WHERE col.object_id IN (SELECT object_id FROM sys.tables WHERE is_ms_shipped = 0) \
    ORDER BY col.object_id, col.column_id";

pub(crate) const DEFAULTS: &str =
    "SELECT parent_object_id, parent_column_id, definition FROM sys.default_constraints";

pub(crate) const COMPUTED: &str =
    "SELECT object_id, column_id, definition FROM sys.computed_columns";

/// Lists the identity columns. The numbers are `sql_variant`s of up to 38 digits.
pub(crate) const IDENTITIES: &str = "SELECT object_id, column_id, \
    CAST(increment_value AS nvarchar(40)), CAST(last_value AS nvarchar(40)), \
    CAST(seed_value AS nvarchar(40)) FROM sys.identity_columns";

/// Lists the columns of each index. Those outside its key have the ordinal 0.
pub(crate) const INDEXES: &str = "SELECT idx.object_id, idx.index_id, idx.name, idx.type, \
    idx.type_desc, idx.is_unique, idx.is_disabled, idx.has_filter, idx.filter_definition, \
    ic.column_id, ic.key_ordinal, ic.is_descending_key FROM sys.indexes AS idx \
    JOIN sys.index_columns AS ic ON ic.object_id = idx.object_id AND ic.index_id = idx.index_id \
    WHERE idx.index_id > 0 AND idx.is_hypothetical = 0 \
    ORDER BY idx.object_id, idx.index_id, ic.key_ordinal, ic.column_id";

/// Lists the columns of each foreign key. In these views, the parent is the referring table.
pub(crate) const FOREIGN_KEYS: &str = "SELECT fk.parent_object_id, fk.object_id, fk.name, \
    fk.referenced_object_id, fk.delete_referential_action, fk.update_referential_action, \
    fk.is_disabled, col.parent_column_id, col.referenced_column_id, fk.is_not_trusted \
    FROM sys.foreign_keys AS fk \
    JOIN sys.foreign_key_columns AS col ON col.constraint_object_id = fk.object_id \
    ORDER BY fk.parent_object_id, fk.object_id, col.constraint_column_id";

pub(crate) const CHECKS: &str =
    "SELECT parent_object_id, name, definition FROM sys.check_constraints ORDER BY object_id";

pub(crate) const SEQUENCES: &str = "SELECT sch.name, seq.name, \
    CAST(seq.increment AS nvarchar(40)), CAST(seq.current_value AS nvarchar(40)), \
    CAST(seq.minimum_value AS nvarchar(40)), CAST(seq.maximum_value AS nvarchar(40)), \
    seq.is_cycling, CAST(seq.start_value AS nvarchar(40)) \
    FROM sys.sequences AS seq JOIN sys.schemas AS sch ON sch.schema_id = seq.schema_id \
    WHERE seq.is_ms_shipped = 0 ORDER BY seq.object_id";

/// Lists views, routines, triggers, synonyms, rules and security policies. Only those written in
/// T-SQL have a definition.
pub(crate) const MODULES: &str = "SELECT obj.parent_object_id, sch.name, obj.name, obj.type_desc, \
    src.definition FROM sys.objects AS obj JOIN sys.schemas AS sch ON sch.schema_id = obj.schema_id \
    LEFT JOIN sys.sql_modules AS src ON src.object_id = obj.object_id \
    WHERE obj.is_ms_shipped = 0 AND sch.name <> 'cdc' AND obj.type IN \
    ('V', 'P', 'PC', 'FN', 'IF', 'TF', 'FS', 'FT', 'AF', 'TR', 'TA', 'SN', 'R', 'SP') \
    ORDER BY obj.object_id";
