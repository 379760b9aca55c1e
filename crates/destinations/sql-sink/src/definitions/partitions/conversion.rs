//! Turns a plain PostgreSQL copy into a partitioned table, once its sink has stopped. No I/O.
//!
//! PostgreSQL cannot partition an existing table, so one `DO` block renames it, creates the partitioned
//! table, copies the rows, and moves everything else over. In the SQL, `plain` is the OID of the old table.
//! [`block`] declares the variables `item` and `names`.

use super::{add_spares, block, regclass};
use crate::definitions::model::DefinedTable;
use crate::shared::sql::{SinkDialect as _, literal};
use crate::shared::types::Engine;

/// Fails for a table with a property that the new one would lose.
const REFUSAL: &str = "
    IF EXISTS (SELECT FROM pg_class WHERE oid = plain AND relrowsecurity)
        OR EXISTS (SELECT FROM pg_policy WHERE polrelid = plain)
        OR EXISTS (SELECT FROM pg_rewrite WHERE ev_class = plain)
        OR EXISTS (SELECT FROM pg_attribute WHERE attrelid = plain AND attacl IS NOT NULL)
        OR EXISTS (SELECT FROM pg_publication_rel WHERE prrelid = plain)
    THEN RAISE 'the table has policies, rules, privileges on columns or a publication'; END IF;";

/// Lists the sequences of the identity columns, whose names the new table needs.
const IDENTITIES: &str = "SELECT objid FROM pg_depend JOIN pg_sequence ON seqrelid = objid
    WHERE classid = 'pg_class'::regclass AND refobjid = plain AND deptype = 'i'";

/// Lists the statements that give the new table everything that belongs to the `plain` one, or uses it.
/// They are printed while that table still has its name. The sequence of a serial column and the views
/// must move before it is dropped, and its indexes' names are free only afterwards.
///
/// The steps are:
/// 1. the positions of the identity columns, whose old sequences have been renamed by then;
/// 2. what depends on the old table: serial sequences and views move, and other tables' keys are dropped;
/// 3. the removal of the old table;
/// 4. indexes, and constraints other than foreign keys;
/// 5. foreign keys in both directions, triggers and grants;
/// 6. the states of the triggers, which their definitions omit.
const TRANSFERS: &str = "
    SELECT 1 AS step, format('SELECT setval(pg_get_serial_sequence(%L, %L), last_value, is_called)
        FROM %s.highwater_old_%s', plain, attname, relnamespace::regnamespace, objid) AS statement
    FROM pg_depend JOIN pg_class c ON c.oid = objid AND relkind = 'S'
    JOIN pg_attribute ON attrelid = refobjid AND attnum = refobjsubid
    WHERE classid = 'pg_class'::regclass AND refobjid = plain AND deptype = 'i'
    UNION ALL
    SELECT 2, format('ALTER SEQUENCE %s OWNED BY %s.%I', objid::regclass, plain, attname)
    FROM pg_depend JOIN pg_sequence ON seqrelid = objid
    JOIN pg_attribute ON attrelid = refobjid AND attnum = refobjsubid
    WHERE classid = 'pg_class'::regclass AND refobjid = plain AND deptype = 'a'
    UNION ALL
    SELECT 2, concat('CREATE OR REPLACE VIEW ', c.oid::regclass,
        ' WITH (' || array_to_string(reloptions, ', ') || ')', ' AS ', pg_get_viewdef(c.oid))
    FROM pg_class c WHERE relkind = 'v' AND c.oid IN (SELECT ev_class FROM pg_rewrite r
        JOIN pg_depend ON classid = r.tableoid AND objid = r.oid WHERE refobjid = plain)
    UNION ALL
    SELECT 2, format('ALTER TABLE %s DROP CONSTRAINT %I', conrelid::regclass, conname)
    FROM pg_constraint WHERE confrelid = plain AND conrelid <> plain AND conparentid = 0
    UNION ALL
    SELECT 3, format('DROP TABLE %s.highwater_unpartitioned', relnamespace::regnamespace)
    FROM pg_class WHERE oid = plain
    UNION ALL
    SELECT 4, pg_get_indexdef(indexrelid) FROM pg_index WHERE indrelid = plain AND NOT EXISTS
        (SELECT FROM pg_constraint WHERE conindid = indexrelid AND contype IN ('p', 'u', 'x'))
    UNION ALL
    SELECT CASE contype WHEN 'f' THEN 5 ELSE 4 END,
        format('ALTER TABLE %s ADD CONSTRAINT %I %s', conrelid::regclass, conname, pg_get_constraintdef(oid))
    FROM pg_constraint WHERE plain IN (conrelid, confrelid) AND contype IN ('p', 'u', 'x', 'c', 'f') AND conparentid = 0
    UNION ALL
    SELECT 5, pg_get_triggerdef(oid) FROM pg_trigger WHERE tgrelid = plain AND NOT tgisinternal
    UNION ALL
    SELECT 5, format('GRANT %s ON %s TO %s%s', privilege_type, plain,
        CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END,
        CASE WHEN is_grantable THEN ' WITH GRANT OPTION' END)
    FROM pg_class, aclexplode(relacl) WHERE oid = plain
    UNION ALL
    SELECT 6, format('ALTER TABLE %s %s TRIGGER %I', plain,
        CASE tgenabled WHEN 'D' THEN 'DISABLE' WHEN 'R' THEN 'ENABLE REPLICA' ELSE 'ENABLE ALWAYS' END, tgname)
    FROM pg_trigger WHERE tgrelid = plain AND NOT tgisinternal AND tgenabled <> 'O'";

/// Gives the `partitioned` table and each partition the owner of the old table. `ALTER TABLE` does not
/// pass an owner on to partitions.
const OWNERS: &str = "
    FOR item IN SELECT relid, relowner FROM pg_partition_tree(partitioned), pg_class WHERE oid = plain LOOP
        EXECUTE format('ALTER TABLE %s OWNER TO %s', item.relid, item.relowner::regrole);
    END LOOP;";

/// Does the same for the replica identity, without which a publication of all tables can reject updates.
/// Each partition has its own part of the `replica_index`.
const REPLICA_IDENTITIES: &str = "
    FOR item IN
        SELECT relid, CASE replica_identity WHEN 'f' THEN 'FULL' ELSE 'NOTHING' END AS clause
        FROM pg_partition_tree(partitioned) WHERE replica_identity IN ('f', 'n')
        UNION ALL
        SELECT indrelid::regclass, format('USING INDEX %I', relname) FROM pg_partition_tree(to_regclass(replica_index))
        JOIN pg_index ON indexrelid = relid JOIN pg_class c ON c.oid = relid
    LOOP EXECUTE format('ALTER TABLE %s REPLICA IDENTITY %s', item.relid, item.clause); END LOOP;";

/// Returns the statement that replaces the copy of `source` with a table that has its partitions.
/// The statement changes nothing if it fails.
pub(in crate::definitions) fn partition_copy(source: &DefinedTable) -> String {
    let name = Engine::Postgres.qualified(&source.name);
    let partitions: String = source.partitions.iter().map(|it| it.creation() + ";").collect();
    // `names` lists the columns that are not generated. The spares are default partitions, which take
    // the rows that fit none of the source's.
    block(&format!(
        "DECLARE plain regclass := {oid}; partitioned regclass; statements text[];
             replica_identity text; replica_index text; BEGIN
         LOCK {name}; {REFUSAL}
         SELECT relreplident INTO replica_identity FROM pg_class WHERE oid = plain;
         SELECT indexrelid::regclass::text INTO replica_index FROM pg_index WHERE indrelid = plain AND indisreplident;
         SELECT array_agg(statement ORDER BY step) INTO statements FROM ({TRANSFERS}) transfers;
         SELECT string_agg(quote_ident(attname), ', ') INTO names FROM pg_attribute
             WHERE attrelid = plain AND attnum > 0 AND NOT attisdropped AND attgenerated = '';
         FOR item IN {IDENTITIES} LOOP
             EXECUTE format('ALTER SEQUENCE %s RENAME TO highwater_old_%s', item.objid::regclass, item.objid);
         END LOOP;
         ALTER TABLE {name} RENAME TO highwater_unpartitioned;
         EXECUTE format('CREATE TABLE %s (LIKE %s INCLUDING ALL EXCLUDING INDEXES EXCLUDING CONSTRAINTS) %s',
             {quoted_name}, plain, {key});
         {partitions} {spares};
         EXECUTE format('INSERT INTO %s (%s) OVERRIDING SYSTEM VALUE SELECT %2$s FROM %3$s', {quoted_name}, names, plain);
         partitioned := {oid}; {OWNERS}
         FOR item IN SELECT unnest(statements) AS statement LOOP EXECUTE item.statement; END LOOP;
         {REPLICA_IDENTITIES}
         END;",
        oid = regclass(&source.name),
        quoted_name = literal(&name),
        key = literal(&source.partitioning),
        spares = add_spares(&source.name),
    ))
}
