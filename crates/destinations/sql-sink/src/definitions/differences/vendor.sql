-- Lists the objects that come with a managed service. Each row has the object's address, its type and name, and
-- whether a customer's object or a selected table needs it.
WITH RECURSIVE owners AS (
    SELECT oid FROM pg_roles WHERE {is vendor}
), spaces AS (
    SELECT tableoid, oid, nspname FROM pg_namespace WHERE nspname = ANY ({schemas}::name[])
), event_triggers AS (
    SELECT tableoid, oid, evtfoid FROM pg_event_trigger WHERE evtowner IN (TABLE owners)
), roots(class, id) AS (
    SELECT tableoid, oid FROM spaces
    UNION SELECT tableoid, oid FROM (
        SELECT tableoid, oid, relnamespace, relowner FROM pg_class
        UNION ALL SELECT tableoid, oid, pronamespace, proowner FROM pg_proc
        UNION ALL SELECT tableoid, oid, typnamespace, typowner FROM pg_type
    ) owned(tableoid, oid, space, owner) WHERE space IN (SELECT oid FROM spaces) AND owner IN (TABLE owners)
    -- Customers install their own extensions in Supabase's schema `extensions`.
    UNION SELECT e.tableoid, e.oid FROM pg_extension e JOIN spaces n ON n.oid = extnamespace WHERE nspname <> 'extensions'
    UNION SELECT tableoid, oid FROM event_triggers
    UNION SELECT p.tableoid, p.oid FROM pg_proc p JOIN event_triggers ON evtfoid = p.oid
        WHERE pronamespace IN (SELECT oid FROM spaces) OR proowner IN (TABLE owners)
    UNION SELECT tableoid, oid FROM pg_publication p WHERE pubname = 'supabase_realtime' AND NOT puballtables
        AND NOT EXISTS (SELECT FROM pg_publication_rel WHERE prpubid = p.oid)
), links AS (
    SELECT classid, objid, refclassid, refobjid, deptype FROM pg_depend WHERE objid >= 16384 AND refobjid >= 16384
), customer_parts AS (
    -- These are the two kinds of object that customers may add to the vendor's tables.
    SELECT tableoid, oid FROM pg_policy
    UNION ALL SELECT tableoid, oid FROM pg_trigger
    WHERE NOT tgisinternal AND ('pg_proc'::regclass::oid, tgfoid) NOT IN (TABLE roots)
), parts(class, id) AS (
    TABLE roots
    UNION SELECT classid, objid FROM links JOIN parts ON (refclassid, refobjid) = (class, id)
    WHERE deptype IN ('a', 'i', 'e') AND (classid, objid) NOT IN (TABLE customer_parts)
), needs(class, id, needed_class, needed_id) AS (
    SELECT classid, objid, refclassid, refobjid FROM links
    -- An object is created with its parts. A schema's only parts are default privileges.
    UNION SELECT refclassid, refobjid, classid, objid FROM links WHERE deptype IN ('a', 'i', 'e')
), needed(class, id) AS (
    SELECT needed_class, needed_id FROM needs
    WHERE (class, id) NOT IN (TABLE parts) AND (needed_class, needed_id) IN (TABLE parts)
    UNION SELECT c.tableoid, c.oid FROM pg_class c JOIN spaces n ON n.oid = relnamespace
    WHERE relkind IN ('r', 'p') AND nspname || '.' || relname = ANY ({selected}::text[])
    UNION SELECT needed_class, needed_id FROM needs JOIN needed USING (class, id)
    WHERE (needed_class, needed_id) IN (TABLE parts)
)
SELECT class || ':' || id, type || ' ' || identity, (class, id) IN (TABLE needed)
FROM parts, pg_identify_object(class, id, 0)
