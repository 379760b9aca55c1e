-- Lists the views, routines, triggers, rules and policies of a PostgreSQL database.
-- `stored` is the definition in the server's own form, which refers to tables and columns by number.
-- Unlike the printed text, it does not change when the sink renames one of those.
WITH stored(kind, catalog, oid, relation, name, writer, stored) AS (
    SELECT CASE relkind WHEN 'm' THEN 'MATERIALIZED VIEW' ELSE 'VIEW' END, c.tableoid, c.oid, c.oid, NULL::text, r.xmin,
        ROW(relname, reloptions, ev_action,
            ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 ORDER BY attnum))::text
    FROM pg_class c JOIN pg_rewrite r ON ev_class = c.oid AND rulename = '_RETURN' WHERE c.oid >= 16384
    UNION ALL
    SELECT 'RULE', tableoid, oid, ev_class, rulename, xmin, ROW(ev_type, is_instead, ev_qual, ev_action)::text
    FROM pg_rewrite WHERE rulename <> '_RETURN' AND oid >= 16384
    UNION ALL
    SELECT 'TRIGGER', tableoid, oid, tgrelid, tgname, xmin,
        ROW(tgfoid, tgtype, tgattr, encode(tgargs, 'hex'), tgqual)::text
    FROM pg_trigger WHERE NOT tgisinternal AND tgparentid = 0
    UNION ALL
    SELECT 'POLICY', tableoid, oid, polrelid, polname, xmin, ROW(polroles, polqual, polwithcheck)::text FROM pg_policy
    UNION ALL
    SELECT CASE prokind WHEN 'p' THEN 'PROCEDURE' ELSE 'FUNCTION' END, tableoid, oid, NULL, proname, xmin,
        ROW(prolang, prosrc, to_jsonb(p) -> 'prosqlbody', proargdefaults, provolatile, proparallel, proisstrict,
            prosecdef, proconfig)::text
    FROM pg_proc p WHERE oid >= 16384 AND prokind IN ('f', 'p')
)
SELECT CASE WHEN relation IS NULL THEN format('%s %s.%s(%s)', kind, nspname, name, oidvectortypes(proargtypes))
        ELSE concat(kind, ' ', nspname, '.', relname, ' ' || name) END AS key,
    concat(kind, ' ', CASE
        WHEN relation IS NULL THEN format('%I.%I(%s)', nspname, name, pg_get_function_identity_arguments(s.oid))
        ELSE concat(quote_ident(name) || ' ON ', relation::regclass) END) AS label,
    address,
    concat(lower(kind), ' ', address, ' ', coalesce(signature, name)) AS id,
    concat(lower(kind) || ' ' || signature) AS claim,
    left(encode(sha256(convert_to(concat_ws(' ', address, name, stored), 'UTF8')), 'hex'), 16) AS fingerprint,
    coalesce(age(writer) > age(:'ledger_writer'::xid), false)::int AS precedes_ledger,
    CASE WHEN NOT :'is_printed' THEN ''
        WHEN relation IS NULL THEN pg_get_functiondef(s.oid)
        WHEN kind = 'RULE' THEN pg_get_ruledef(s.oid)
        WHEN kind = 'TRIGGER' THEN pg_get_triggerdef(s.oid)
        WHEN kind = 'POLICY' THEN (
            SELECT ROW(polcmd, polpermissive, ARRAY(SELECT unnest(polroles)::regrole::text ORDER BY 1),
                pg_get_expr(polqual, polrelid), pg_get_expr(polwithcheck, polrelid))::text
            FROM pg_policy WHERE oid = s.oid)
        ELSE concat(ARRAY(SELECT unnest(reloptions) ORDER BY 1), pg_get_viewdef(s.oid)) END AS text
FROM stored s
LEFT JOIN pg_class c ON c.oid = relation
LEFT JOIN pg_proc p ON relation IS NULL AND p.oid = s.oid
JOIN pg_namespace n ON n.oid = coalesce(relnamespace, pronamespace),
    concat(catalog, ':', s.oid) address,
    LATERAL (SELECT quote_ident(nspname) || '.' || quote_ident(proname) || '(' || oidvectortypes(proargtypes) || ')')
        routine(signature)
WHERE nspname !~ '^pg_' AND (catalog, s.oid) NOT IN (SELECT classid, objid FROM pg_depend WHERE deptype IN ('e', 'i'))
