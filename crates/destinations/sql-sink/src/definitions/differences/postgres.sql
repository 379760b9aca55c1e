-- Lists the definitions of a PostgreSQL database, each as the JSON form of an `Item`.
-- Objects with an OID below 16384 belong to the system. A `label` is the text after DROP or COMMENT ON.
WITH spaces AS (
    SELECT oid, nspname FROM pg_namespace WHERE nspname !~ '^pg_' AND nspname <> 'information_schema'
), roles AS (
    SELECT oid, quote_ident(coalesce(trim(split_part(pair, '=', 2)), rolname)) COLLATE "C" AS quoted
    FROM pg_roles LEFT JOIN unnest(string_to_array(:'roles', ',')) pair ON trim(split_part(pair, '=', 1)) = rolname
), members AS (
    SELECT classid, objid FROM pg_depend WHERE deptype = 'e'
), implicit AS (
    SELECT classid, objid FROM pg_depend WHERE deptype IN ('e', 'i') AND objid >= 16384 AND objsubid = 0
), relations AS (
    SELECT c.*, c.tableoid AS catalog, c.oid::regclass::text AS quoted, noun,
        json_build_object('schema', nspname, 'table', relname) AS name,
        format('ALTER TABLE ONLY %s ', c.oid::regclass) AS alter_only,
        format('ALTER TABLE %s ', c.oid::regclass) AS alter_all,
        CASE WHEN relkind IN ('r', 'p') THEN coalesce(pg_partition_root(c.oid)::oid, c.oid) END AS root
    FROM pg_class c JOIN spaces n ON n.oid = relnamespace
    JOIN (VALUES ('r', 'table'), ('p', 'table'), ('v', 'view'), ('m', 'materialized view'), ('f', 'foreign table'))
        nouns(letter, noun) ON letter = relkind::text
    WHERE (c.tableoid, c.oid) NOT IN (TABLE members)
), columns AS (
    SELECT r.oid, catalog, quoted, relkind, relispartition, alter_only, alter_all, attname, attnum, attnotnull,
        attidentity, attgenerated, attfdwoptions, nullif(attstattarget, -1) AS statistics,
        -- The server keeps its own values, such as pg_attver, among the options. DDL cannot set them.
        (SELECT string_agg(o, ', ' ORDER BY o COLLATE "C") FROM unnest(attoptions) o WHERE o !~ '^pg_') AS tuning,
        nullif(attstorage, typstorage) AS storage, typstorage,
        nullif(to_jsonb(a) ->> 'attcompression', '') AS compression,
        format('ALTER %I ', attname) AS clause,
        concat(format_type(atttypid, atttypmod),
            ' COLLATE ' || nullif(attcollation, typcollation)::regcollation) AS declared
    FROM relations r JOIN pg_attribute a ON attrelid = r.oid JOIN pg_type t ON t.oid = atttypid
    WHERE attnum > 0 AND NOT attisdropped
), sequences AS (
    SELECT c.oid, c.tableoid AS catalog, nspname, relname, seqtypid, deptype, refobjid, attname, attidentity,
        ARRAY['INCREMENT ' || seqincrement, 'MINVALUE ' || seqmin, 'MAXVALUE ' || seqmax, 'START ' || seqstart,
            'CACHE ' || seqcache, CASE WHEN seqcycle THEN 'CYCLE' ELSE 'NO CYCLE' END] AS options
    FROM pg_sequence JOIN pg_class c ON c.oid = seqrelid JOIN spaces n ON n.oid = relnamespace
    LEFT JOIN pg_depend ON (classid, objid, refclassid) = (c.tableoid, c.oid, c.tableoid) AND refobjsubid > 0
    LEFT JOIN pg_attribute ON (attrelid, attnum) = (refobjid, refobjsubid)
    WHERE (c.tableoid, c.oid) NOT IN (TABLE members)
), types AS (
    SELECT t.*, t.tableoid AS catalog, t.oid::regtype::text AS quoted
    FROM pg_type t JOIN spaces n ON n.oid = typnamespace
    WHERE t.oid >= 16384 AND (t.tableoid, t.oid) NOT IN (TABLE implicit)
), actions(kind, name, relation, catalog, oid, definition, state) AS (
    SELECT 'trigger', tgname, tgrelid, tableoid, oid,
        CASE WHEN tgparentid = 0 THEN pg_get_triggerdef(oid) END, tgenabled
    FROM pg_trigger WHERE NOT tgisinternal OR tgparentid <> 0 AND tgconstraint = 0
    UNION ALL
    SELECT 'rule', rulename, ev_class, tableoid, oid, rtrim(pg_get_ruledef(oid), ';'), ev_enabled
    FROM pg_rewrite WHERE rulename <> '_RETURN' AND oid >= 16384
    UNION ALL
    SELECT 'policy', polname, polrelid, tableoid, oid,
        concat(format('CREATE POLICY %I ON %s', polname, polrelid::regclass),
            CASE WHEN NOT polpermissive THEN ' AS RESTRICTIVE' END,
            ' FOR ' || CASE polcmd WHEN 'r' THEN 'SELECT' WHEN 'a' THEN 'INSERT' WHEN 'w' THEN 'UPDATE'
                WHEN 'd' THEN 'DELETE' END,
            ' TO ' || (SELECT string_agg(DISTINCT quoted, ', ' ORDER BY quoted) FROM roles WHERE oid = ANY (polroles)),
            ' USING (' || pg_get_expr(polqual, polrelid) || ')',
            ' WITH CHECK (' || pg_get_expr(polwithcheck, polrelid) || ')'), 'O'
    FROM pg_policy
), rare(catalog, oid, content) AS (
    -- Only pg_dump creates these, so their content need not be SQL.
    SELECT 'pg_namespace'::regclass::oid, oid, '' FROM spaces WHERE nspname <> 'public'
    UNION ALL
    SELECT tableoid, oid, ROW(collprovider, collisdeterministic, to_jsonb(o) ->> 'collicurules',
        coalesce(to_jsonb(o) ->> 'colllocale', to_jsonb(o) ->> 'colliculocale', collcollate::text))::text
    FROM pg_collation o WHERE collnamespace <> 'pg_catalog'::regnamespace
    UNION ALL
    SELECT 'pg_proc'::regclass::oid, aggfnoid::oid, ROW(aggkind, aggtransfn, aggfinalfn, aggcombinefn, aggserialfn,
        aggdeserialfn, aggmtransfn, aggminvtransfn, aggmfinalfn, aggfinalextra, aggsortop::regoperator,
        aggtranstype::regtype, agginitval, aggminitval)::text FROM pg_aggregate
    UNION ALL
    SELECT tableoid, oid, ROW(oprcode, oprcom::regoperator, oprnegate::regoperator, oprrest, oprjoin, oprcanmerge,
        oprcanhash)::text FROM pg_operator
    UNION ALL
    SELECT tableoid, oid, ROW(opcintype::regtype, opckeytype::regtype, opcdefault)::text FROM pg_opclass
    UNION ALL
    SELECT tableoid, oid, ARRAY(
        SELECT (amopstrategy || ' ' || amopopr::regoperator) COLLATE "C" FROM pg_amop WHERE amopfamily = o.oid
        UNION SELECT amprocnum || ' ' || amproc::regprocedure FROM pg_amproc WHERE amprocfamily = o.oid
        ORDER BY 1)::text FROM pg_opfamily o
    UNION ALL SELECT tableoid, oid, ROW(castfunc::regprocedure, castcontext, castmethod)::text FROM pg_cast
    UNION ALL SELECT tableoid, oid, ROW(conforencoding, contoencoding, conproc, condefault)::text FROM pg_conversion
    UNION ALL SELECT tableoid, oid, ROW(lanpltrusted, lanplcallfoid::regproc)::text FROM pg_language
    UNION ALL SELECT tableoid, oid, ROW(trffromsql, trftosql)::text FROM pg_transform
    UNION ALL SELECT tableoid, oid, ROW(amhandler, amtype)::text FROM pg_am
    UNION ALL SELECT tableoid, oid, ROW(prsstart, prstoken, prsend, prsheadline, prslextype)::text FROM pg_ts_parser
    UNION ALL SELECT tableoid, oid, ROW(tmplinit, tmpllexize)::text FROM pg_ts_template
    UNION ALL
    SELECT tableoid, oid, ROW(dictinitoption, (SELECT tmplname FROM pg_ts_template WHERE oid = dicttemplate))::text
    FROM pg_ts_dict
    UNION ALL
    SELECT tableoid, oid, ARRAY(SELECT maptokentype || ' ' || mapdict::regdictionary FROM pg_ts_config_map
        WHERE mapcfg = o.oid ORDER BY maptokentype, mapseqno)::text FROM pg_ts_config o
    UNION ALL
    SELECT tableoid, oid, ROW(fdwhandler::regproc, fdwvalidator::regproc, fdwoptions)::text
    FROM pg_foreign_data_wrapper
    UNION ALL
    SELECT tableoid, oid, ROW(srvtype, srvversion, ARRAY(SELECT unnest(srvoptions) COLLATE "C" ORDER BY 1))::text
    FROM pg_foreign_server
    -- The options of a user mapping have a password.
    UNION ALL SELECT 'pg_user_mapping'::regclass::oid, umid, '' FROM pg_user_mappings
    UNION ALL SELECT tableoid, oid, ROW(evtevent, evtfoid::regproc, evtenabled, evttags)::text FROM pg_event_trigger
), objects(kind, name, relation, catalog, oid, part, label, content, more) AS (
    SELECT noun, ''::text, oid, catalog, oid, 0, upper(noun) || ' ' || quoted, '',
        jsonb_build_object('removal', '', 'is_unlogged', relpersistence = 'u')
    FROM relations WHERE root IS NOT NULL
    UNION ALL
    SELECT noun, '', oid, catalog, oid, 0, upper(noun) || ' ' || quoted, body, CASE relkind
        WHEN 'v' THEN jsonb_build_object('creation', 'CREATE VIEW ' || quoted || body,
            'alteration', 'CREATE OR REPLACE VIEW ' || quoted || body)
        ELSE jsonb_build_object('creation', 'CREATE MATERIALIZED VIEW ' || quoted || body || ' WITH NO DATA') END
    FROM relations, concat(
        ' WITH (' || (SELECT string_agg(o, ', ' ORDER BY o COLLATE "C") FROM unnest(reloptions) o) || ')',
        ' AS', rtrim(pg_get_viewdef(oid), ';')) body
    WHERE relkind IN ('v', 'm')
    UNION ALL
    SELECT noun, '', r.oid, catalog, r.oid, 0, 'FOREIGN TABLE ' || quoted,
        ROW(srvname, ARRAY(SELECT unnest(ftoptions) COLLATE "C" ORDER BY 1), ARRAY(
            SELECT ROW(attname, declared, attfdwoptions)::text FROM columns WHERE oid = r.oid ORDER BY attnum))::text,
        '{}'
    FROM relations r JOIN pg_foreign_table ON ftrelid = r.oid JOIN pg_foreign_server s ON s.oid = ftserver
    UNION ALL
    -- The column of a view or a partition has no content of its own, but can have a comment.
    SELECT 'column', attname, oid, catalog, oid, attnum, format('COLUMN %s.%I', quoted, attname),
        CASE WHEN relkind IN ('r', 'p') AND NOT relispartition THEN declared END,
        jsonb_build_object('column', attname, 'removal', '', 'subject', alter_all || clause,
            'alteration', 'TYPE ' || declared)
    FROM columns
    UNION ALL
    SELECT CASE contype WHEN 'p' THEN 'primary key' WHEN 'u' THEN 'unique index' WHEN 'f' THEN 'foreign key'
            WHEN 'x' THEN 'exclusion constraint' ELSE 'check constraint' END,
        CASE WHEN contype <> 'p' THEN conname END, r.oid, k.tableoid, k.oid, 0,
        format('CONSTRAINT %I ON %s', conname, quoted), body,
        jsonb_build_object('creation', alter_all || format('ADD CONSTRAINT %I %s', conname, body),
            'removal', alter_all || format('DROP CONSTRAINT %I', conname))
    FROM pg_constraint k JOIN relations r ON r.oid = conrelid, pg_get_constraintdef(k.oid) body
    WHERE contype IN ('p', 'u', 'f', 'x', 'c') AND conparentid = 0 AND (coninhcount = 0 OR NOT relispartition)
    UNION ALL
    SELECT CASE WHEN indisunique THEN 'unique index' ELSE 'index' END, i.relname, r.oid, i.tableoid, i.oid, 0,
        'INDEX ' || i.oid::regclass, body, jsonb_build_object('creation',
            format('CREATE %sINDEX %I ON %s %s', CASE WHEN indisunique THEN 'UNIQUE ' END, i.relname, quoted, body))
    FROM pg_index JOIN relations r ON r.oid = indrelid JOIN pg_class i ON i.oid = indexrelid,
        pg_get_indexdef(i.oid) whole, substr(whole, strpos(whole, quoted || ' USING ') + length(quoted) + 1) body
    WHERE indisvalid AND NOT i.relispartition AND (i.tableoid, i.oid) NOT IN (TABLE implicit)
    UNION ALL
    SELECT 'statistics', stxname, stxrelid, tableoid, oid, 0,
        format('STATISTICS %s.%I', stxnamespace::regnamespace, stxname), body, jsonb_build_object('creation', body)
    FROM pg_statistic_ext, pg_get_statisticsobjdef(oid) body
    UNION ALL
    SELECT kind, name, relation, catalog, oid, 0, format('%s %I ON %s', upper(kind), name, relation::regclass),
        definition, jsonb_build_object('creation', definition)
    FROM actions
    UNION ALL
    SELECT 'sequence', oid::regclass::text, refobjid, catalog, oid, 0, 'SEQUENCE ' || oid::regclass, body,
        jsonb_build_object('relation', NULL, 'alteration', format('ALTER SEQUENCE %s %s', oid::regclass, body))
    FROM sequences, format('AS %s %s', seqtypid::regtype, array_to_string(options, ' ')) body
    WHERE deptype IS DISTINCT FROM 'i'
    UNION ALL
    SELECT CASE prokind WHEN 'p' THEN 'procedure' ELSE 'function' END, signature, NULL, p.tableoid, p.oid, 0,
        'ROUTINE ' || signature, body, jsonb_build_object('creation', body, 'alteration', body)
    FROM pg_proc p JOIN spaces n ON n.oid = pronamespace, pg_get_functiondef(p.oid) body,
        format('%I.%I(%s)', nspname, proname, oidvectortypes(proargtypes)) signature
    WHERE p.oid >= 16384 AND prokind <> 'a' AND (p.tableoid, p.oid) NOT IN (TABLE implicit)
    UNION ALL
    SELECT 'type', quoted, NULL, catalog, oid, 0, 'TYPE ' || quoted, typtype::text || CASE typtype
            WHEN 'e' THEN ARRAY(SELECT enumlabel FROM pg_enum WHERE enumtypid = t.oid ORDER BY enumsortorder)::text
            WHEN 'd' THEN ROW(format_type(typbasetype, typtypmod), typcollation::regcollation)::text
            WHEN 'r' THEN (SELECT ROW(rngsubtype::regtype, rngcollation::regcollation, rngcanonical)::text
                FROM pg_range WHERE rngtypid = t.oid)
            WHEN 'c' THEN fields::text
            ELSE ROW(typinput, typoutput, typlen)::text END,
        jsonb_build_object('fields', fields)
    FROM types t, LATERAL (SELECT array_agg(concat(quote_ident(attname), ' ', format_type(atttypid, atttypmod),
            CASE WHEN attcollation NOT IN (0, 100) THEN ' COLLATE ' || attcollation::regcollation END) ORDER BY attnum)
        FROM pg_attribute WHERE attrelid = typrelid AND attnum > 0 AND NOT attisdropped) listed(fields)
    UNION ALL
    SELECT 'domain constraint', conname || ' of ' || quoted, NULL, k.tableoid, k.oid, 0,
        format('CONSTRAINT %I ON DOMAIN %s', conname, quoted), body,
        jsonb_build_object('creation', format('ALTER DOMAIN %s ADD CONSTRAINT %I %s', quoted, conname, body),
            'removal', format('ALTER DOMAIN %s DROP CONSTRAINT %I', quoted, conname))
    FROM pg_constraint k JOIN types t ON t.oid = contypid, pg_get_constraintdef(k.oid) body WHERE contype = 'c'
    UNION ALL
    SELECT 'extension', extname, NULL, tableoid, oid, 0, NULL, extnamespace::regnamespace::text,
        jsonb_build_object('removal', format('DROP EXTENSION %I', extname),
            'alteration', format('ALTER EXTENSION %I SET SCHEMA %s', extname, extnamespace::regnamespace))
    FROM pg_extension WHERE extname <> 'plpgsql'
    UNION ALL
    SELECT 'version of extension', extname, NULL, tableoid, oid, 0, NULL, extversion, '{}' FROM pg_extension
    UNION ALL
    SELECT 'publication', pubname, NULL, tableoid, oid, 0, NULL,
        ROW(puballtables, pubinsert, pubupdate, pubdelete, pubtruncate, pubviaroot, ARRAY(
            -- The dependencies show the tables, columns and schemas in every release.
            SELECT identity COLLATE "C" FROM pg_depend link JOIN pg_depend d USING (classid, objid),
                pg_identify_object(d.refclassid, d.refobjid, d.refobjsubid)
            WHERE (link.refclassid, link.refobjid) = (p.tableoid, p.oid)
            UNION SELECT prrelid::regclass || pg_get_expr(prqual, prrelid)
            FROM pg_publication_rel WHERE prpubid = p.oid AND prqual IS NOT NULL
            ORDER BY 1))::text, '{}'
    -- Before PostgreSQL 15, pg_publication_rel has no row filter, so that name means this column.
    FROM pg_publication p, (SELECT NULL::pg_node_tree) absent(prqual)
    WHERE pubname !~ '^highwater_' AND coalesce(obj_description(oid, 'pg_publication'), '') !~ '^Created by Highwater'
    UNION ALL
    -- The connection string is not compared, because it has a password.
    SELECT 'subscription', subname, NULL, 'pg_subscription'::regclass::oid, subdbid, 0, NULL, subpublications::text, '{}'
    FROM pg_subscription JOIN pg_database d ON d.oid = subdbid WHERE datname = current_database()
    UNION ALL
    SELECT type, identity, NULL, catalog, oid, 0,
        CASE WHEN type <> 'user mapping' THEN upper(replace(type, '-', ' ')) || ' ' || identity END, content, '{}'
    FROM rare, pg_identify_object(catalog, oid, 0) WHERE oid >= 16384 AND (catalog, oid) NOT IN (TABLE implicit)
), properties(kind, name, relation, catalog, oid, part, attname, content, subject, setting, removal) AS (
    -- A property is set by `subject` and `setting`, and is absent if its content is NULL.
    SELECT kind, ''::text, oid, catalog, oid, 0, NULL::name, content, alter_only, setting || content, removal
    FROM relations r, LATERAL (VALUES
        ('partitioning', pg_get_partkeydef(oid), NULL, NULL),
        ('partition bounds', (SELECT inhparent::regclass || ' ' || pg_get_expr(relpartbound, r.oid)
            FROM pg_inherits WHERE inhrelid = r.oid AND relispartition), NULL, NULL),
        ('row type', nullif(reloftype, 0)::regtype::text, 'OF ', 'NOT OF'),
        ('table access method', (SELECT quote_ident(amname) FROM pg_am WHERE oid = relam AND amname <> 'heap'),
            NULL, NULL),
        ('tablespace', (SELECT quote_ident(spcname) FROM pg_tablespace WHERE oid = reltablespace), NULL, NULL),
        ('persistence', CASE relpersistence WHEN 'u' THEN '' END, NULL, 'SET LOGGED'),
        ('row security', CASE WHEN relrowsecurity THEN '' END,
            'ENABLE ROW LEVEL SECURITY', 'DISABLE ROW LEVEL SECURITY'),
        ('forced row security', CASE WHEN relforcerowsecurity THEN '' END,
            'FORCE ROW LEVEL SECURITY', 'NO FORCE ROW LEVEL SECURITY'),
        ('replica identity', CASE relreplident WHEN 'f' THEN 'FULL' WHEN 'n' THEN 'NOTHING' WHEN 'i' THEN (
            SELECT 'USING INDEX ' || quote_ident(i.relname) FROM pg_index JOIN pg_class i ON i.oid = indexrelid
            WHERE indrelid = r.oid AND indisreplident) END, 'REPLICA IDENTITY ', 'REPLICA IDENTITY DEFAULT'),
        ('clustering', (SELECT quote_ident(i.relname) FROM pg_index JOIN pg_class i ON i.oid = indexrelid
            WHERE indrelid = r.oid AND indisclustered), 'CLUSTER ON ', 'SET WITHOUT CLUSTER')
    ) own(kind, content, setting, removal) WHERE root IS NOT NULL
    UNION ALL
    SELECT 'option', option_name, oid, catalog, oid, 0, NULL, option_value, alter_only,
        format('SET (%s = %L)', option_name, option_value), format('RESET (%s)', option_name)
    FROM relations r, pg_options_to_table(reloptions
        || ARRAY(SELECT 'toast.' || unnest(t.reloptions) FROM pg_class t WHERE t.oid = r.reltoastrelid))
    WHERE root IS NOT NULL
    UNION ALL
    SELECT 'tablespace of index', relname, indrelid, i.tableoid, i.oid, 0, NULL, spcname, NULL, NULL, NULL
    FROM pg_index JOIN pg_class i ON i.oid = indexrelid JOIN pg_tablespace s ON s.oid = reltablespace
    UNION ALL
    SELECT 'parent', inhparent::regclass::text, oid, catalog, oid, 0, NULL, '', alter_only,
        'INHERIT ' || inhparent::regclass, 'NO INHERIT ' || inhparent::regclass
    FROM relations JOIN pg_inherits ON inhrelid = oid WHERE NOT relispartition
    UNION ALL
    SELECT kind, attname, oid, catalog, oid, attnum, attname, content, alter_only || clause, setting || content, removal
    FROM columns, jsonb_object('{p,PLAIN,e,EXTERNAL,m,MAIN,x,EXTENDED}') storages, LATERAL (VALUES
        ('NOT NULL of column', CASE WHEN attnotnull THEN '' END, 'SET NOT NULL', 'DROP NOT NULL'),
        ('statistics of column', statistics::text, 'SET STATISTICS ', 'SET STATISTICS -1'),
        ('storage of column', storages ->> storage::text, 'SET STORAGE ',
            'SET STORAGE ' || (storages ->> typstorage::text)),
        ('compression of column', CASE compression WHEN 'p' THEN 'pglz' WHEN 'l' THEN 'lz4' END, 'SET COMPRESSION ',
            'SET COMPRESSION default'),
        ('options of column', '(' || tuning || ')', 'SET ', 'RESET (n_distinct, n_distinct_inherited)')
    ) own(kind, content, setting, removal)
    UNION ALL
    SELECT 'default of column', attname, c.oid, d.tableoid, d.oid, 0, attname, body, alter_only || clause,
        'SET DEFAULT ' || body, 'DROP DEFAULT'
    FROM columns c JOIN pg_attrdef d ON (adrelid, adnum) = (c.oid, attnum), pg_get_expr(adbin, adrelid) body
    WHERE attgenerated = ''
    UNION ALL
    SELECT 'expression of column', attname, c.oid, d.tableoid, d.oid, 0, attname,
        attgenerated::text || ' ' || pg_get_expr(adbin, adrelid), NULL, NULL, NULL
    FROM columns c JOIN pg_attrdef d ON (adrelid, adnum) = (c.oid, attnum) WHERE attgenerated <> ''
    UNION ALL
    SELECT 'state of ' || kind, name, relation, catalog, oid, 0, NULL, nullif(state, 'O')::text,
        format('ALTER TABLE ONLY %s ', relation::regclass),
        format('%s %s %I', CASE state WHEN 'D' THEN 'DISABLE' WHEN 'A' THEN 'ENABLE ALWAYS' ELSE 'ENABLE REPLICA' END,
            upper(kind), name), format('ENABLE %s %I', upper(kind), name)
    FROM actions
    UNION ALL
    SELECT 'name of', CASE WHEN indisprimary THEN 'primary key'
            ELSE 'index ' || pg_partition_root(i.oid) END, indrelid, i.tableoid, i.oid, 0, NULL, relname,
        format('ALTER INDEX %s ', i.oid::regclass), format('RENAME TO %I', relname), NULL
    FROM pg_index JOIN pg_class i ON i.oid = indexrelid WHERE i.oid >= 16384 AND (indisprimary OR relispartition)
    UNION ALL
    SELECT 'name of', 'sequence for ' || attname, refobjid, catalog, oid, 0, attname, relname,
        format('ALTER SEQUENCE %s ', oid::regclass), format('RENAME TO %I', relname), NULL
    FROM sequences WHERE deptype = 'i'
    UNION ALL
    SELECT 'owned sequence', relname, refobjid, catalog, oid, 0, attname, attname,
        format('ALTER SEQUENCE %s ', oid::regclass), format('OWNED BY %s.%I', refobjid::regclass, attname),
        'OWNED BY NONE'
    FROM sequences WHERE deptype = 'a'
    UNION ALL
    SELECT kind, quoted, NULL, catalog, oid, 0, NULL, content, format('ALTER DOMAIN %s ', quoted),
        setting || content, removal
    FROM types, LATERAL (VALUES
        ('default of domain', pg_get_expr(typdefaultbin, 0), 'SET DEFAULT ', 'DROP DEFAULT'),
        ('NOT NULL of domain', CASE WHEN typnotnull THEN '' END, 'SET NOT NULL', 'DROP NOT NULL')
    ) own(kind, content, setting, removal)
), items AS (
    SELECT kind, name, relation, catalog, oid, part, content,
        jsonb_build_object('removal', 'DROP ' || label) || more AS more
    FROM objects
    UNION ALL
    SELECT kind, name, relation, catalog, oid, part, content, jsonb_build_object('column', attname,
        'subject', subject, 'alteration', setting, 'creation', subject || setting, 'removal', subject || removal)
    FROM properties
    UNION ALL
    SELECT 'comment on ' || kind, name, relation, catalog, oid, part, description,
        jsonb_build_object('column', more ->> 'column', 'commented_kind', kind, 'subject', subject,
            'alteration', setting, 'creation', subject || setting, 'removal', subject || ' IS NULL')
    FROM objects JOIN pg_description ON (classoid, objoid, objsubid) = (catalog, oid, part),
        concat('COMMENT ON ', label) subject, format(' IS %L', description) setting
    WHERE label IS NOT NULL AND objoid >= 16384
    UNION ALL
    SELECT format('security label for %s on %s', provider, kind), name, relation, catalog, oid, part, s.label,
        jsonb_build_object('column', more ->> 'column', 'is_security_label', true)
    FROM objects JOIN pg_seclabel s ON (classoid, objoid, objsubid) = (catalog, oid, part)
    UNION ALL
    SELECT 'identity of column', attname, refobjid, catalog, oid, 0, mode || options::text,
        jsonb_build_object('column', attname, 'removal', subject || 'DROP IDENTITY',
            'alteration', subject || 'SET ' || array_to_string(mode || options, ' SET '))
    FROM sequences, format('ALTER TABLE %s ALTER %I ', refobjid::regclass, coalesce(attname, '')) subject,
        concat('GENERATED ', CASE attidentity WHEN 'a' THEN 'ALWAYS' ELSE 'BY DEFAULT' END) mode
    WHERE deptype = 'i'
)
SELECT jsonb_strip_nulls(jsonb_build_object('kind', kind, 'name', i.name, 'relation', r.name, 'root', root.name,
    'address', concat_ws(':', i.catalog, i.oid, nullif(part, 0)), 'content', content) || more)
FROM items i LEFT JOIN relations r ON r.oid = relation LEFT JOIN relations root ON root.oid = r.root
WHERE content IS NOT NULL AND (relation IS NULL OR r.oid IS NOT NULL)
ORDER BY i.oid, part, kind
