-- Lists the objects that have an owner or privileges. Containers come first, and a table precedes its sequences.
WITH found (rank, kind, class, id, namespace, owner, acl, code) AS (
    SELECT 1, 'DATABASE', tableoid, oid, 0::oid, datdba, datacl, 'd' FROM pg_database WHERE datname = current_database()
    UNION ALL SELECT 2, 'SCHEMA', tableoid, oid, oid, nspowner, nspacl, 'n' FROM pg_namespace
    UNION ALL SELECT 3, 'TABLE', tableoid, oid, relnamespace, relowner, relacl, 'r' FROM pg_class
        WHERE relkind IN ('r', 'p', 'v', 'm', 'f')
    UNION ALL SELECT 4, 'SEQUENCE', tableoid, oid, relnamespace, relowner, relacl, 's' FROM pg_class WHERE relkind = 'S'
    UNION ALL SELECT 5, 'ROUTINE', tableoid, oid, pronamespace, proowner, proacl, 'f' FROM pg_proc
    UNION ALL SELECT 5, 'TYPE', tableoid, oid, typnamespace, typowner, typacl, 'T' FROM pg_type t WHERE oid >= 16384
        AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = t.tableoid AND objid = t.oid AND deptype = 'i')
    UNION ALL SELECT 5, 'LARGE OBJECT', 'pg_largeobject'::regclass, oid, 0, lomowner, lomacl, 'L' FROM pg_largeobject_metadata
        WHERE {large_objects}
    UNION ALL SELECT 5, 'LANGUAGE', tableoid, oid, 0, lanowner, lanacl, 'l' FROM pg_language WHERE lanpltrusted
    UNION ALL SELECT 5, 'FOREIGN DATA WRAPPER', tableoid, oid, 0, fdwowner, fdwacl, 'F' FROM pg_foreign_data_wrapper
    UNION ALL SELECT 5, 'SERVER', tableoid, oid, 0, srvowner, srvacl, 'S' FROM pg_foreign_server
    UNION ALL SELECT 5, kind, class, oid, namespace, owner, NULL, NULL FROM (
        SELECT 'COLLATION', tableoid, oid, collnamespace, collowner FROM pg_collation
        UNION ALL SELECT 'CONVERSION', tableoid, oid, connamespace, conowner FROM pg_conversion
        UNION ALL SELECT 'OPERATOR', tableoid, oid, oprnamespace, oprowner FROM pg_operator
        UNION ALL SELECT 'OPERATOR CLASS', tableoid, oid, opcnamespace, opcowner FROM pg_opclass
        UNION ALL SELECT 'OPERATOR FAMILY', tableoid, oid, opfnamespace, opfowner FROM pg_opfamily
        UNION ALL SELECT 'STATISTICS', tableoid, oid, stxnamespace, stxowner FROM pg_statistic_ext
        UNION ALL SELECT 'TEXT SEARCH DICTIONARY', tableoid, oid, dictnamespace, dictowner FROM pg_ts_dict
        UNION ALL SELECT 'TEXT SEARCH CONFIGURATION', tableoid, oid, cfgnamespace, cfgowner FROM pg_ts_config
    ) owned (kind, class, oid, namespace, owner) WHERE oid >= 16384
), placed AS (
    SELECT found.*, nspname, acldefault(code::"char", owner) AS usual,
        nspname IS NOT DISTINCT FROM 'pg_catalog' OR kind = 'LANGUAGE' AND id < 16384 OR EXISTS (
            SELECT FROM pg_depend WHERE classid = class AND objid = id AND (deptype = 'e' OR deptype = 'i' AND kind = 'ROUTINE')
        ) AS is_built_in
    FROM found LEFT JOIN pg_namespace n ON n.oid = namespace
    WHERE coalesce(nspname, '') !~ '^(pg_toast|pg_temp_|information_schema$)'
)
SELECT kind, identity, nspname AS schema, pg_get_userbyid(owner) AS owner, is_built_in,
    CASE WHEN rank > 2 THEN coalesce(parent.relname::text, c.relname::text,
        substr(identity, coalesce(length(quote_ident(nspname)) + 2, 1))) END AS name,
    parent.attname AS numbered_column, coalesce(parent.relkind, c.relkind) IN ('r', 'p') AS is_of_table,
    c.relrowsecurity AS has_row_security, id::text AS oid,
    (SELECT json_agg(attname) FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped) AS columns,
    -- Before PostgreSQL 15, the schema public belongs to the server's first user.
    is_built_in OR kind = 'SCHEMA' AND id = 2200 AND owner = 10
        AND current_setting('server_version_num')::int < 150000 AS keeps_owner,
    (SELECT json_agg(rolname) FROM pg_policy JOIN pg_roles r ON r.oid = ANY (polroles) WHERE polrelid = c.oid) AS policy_roles,
    (SELECT json_agg({grant} ORDER BY attnum, a.ordinality) FROM (
        SELECT 0 AS attnum, ''::name AS attname, coalesce(acl, usual) AS list
        UNION ALL SELECT attnum, attname, attacl FROM pg_attribute WHERE attrelid = c.oid AND NOT attisdropped AND attacl IS NOT NULL
    ) lists, aclexplode(nullif(list, '{}')) WITH ORDINALITY a) AS grants
FROM placed
LEFT JOIN pg_class c ON class = 'pg_class'::regclass AND c.oid = id
LEFT JOIN LATERAL (SELECT relname, relkind, attname FROM pg_depend JOIN pg_class t ON t.oid = refobjid
    JOIN pg_attribute ON attrelid = refobjid AND attnum = refobjsubid
    WHERE kind = 'SEQUENCE' AND classid = class AND objid = id AND refclassid = class AND deptype IN ('a', 'i')) parent ON true
CROSS JOIN LATERAL (SELECT identity FROM pg_identify_object(class, id, 0)) named
WHERE identity IS NOT NULL AND (NOT is_built_in OR {all_built_in} OR acl IS NOT NULL AND acl <> coalesce(
    (SELECT initprivs FROM pg_init_privs WHERE classoid = class AND objoid = id AND objsubid = 0), usual))
ORDER BY rank, kind, identity
