-- Lists the parts of a database's schema, each with its definition.
-- The objects of PostgreSQL itself have ids below 16384.
WITH spaces AS (
    SELECT oid, nspname FROM pg_namespace WHERE nspname !~ '^pg_' AND nspname <> 'information_schema'
), relations AS (
    SELECT oid, relkind, oid::regclass::text AS name FROM pg_class
    WHERE oid >= 16384 AND relnamespace IN (SELECT oid FROM spaces)
)
SELECT 'schema ' || nspname, '' FROM spaces
UNION ALL
SELECT 'extension ' || extname, extversion FROM pg_extension
UNION ALL
SELECT 'table ' || name, '' FROM relations WHERE relkind IN ('r', 'p', 'f')
UNION ALL
SELECT 'sequence ' || name, '' FROM relations WHERE relkind = 'S'
UNION ALL
SELECT 'view ' || name, pg_get_viewdef(oid) FROM relations WHERE relkind IN ('v', 'm')
UNION ALL
SELECT 'column ' || name || '.' || attname,
    concat_ws(' ', format_type(atttypid, atttypmod), CASE WHEN attnotnull THEN 'NOT NULL' END,
        'DEFAULT ' || pg_get_expr(adbin, adrelid))
FROM relations
    JOIN pg_attribute ON attrelid = relations.oid
    LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
WHERE attrelid >= 16384 AND relkind IN ('r', 'p', 'f', 'c') AND attnum > 0 AND NOT attisdropped
UNION ALL
SELECT 'index ' || name, concat_ws(' ', pg_get_indexdef(indexrelid), CASE WHEN NOT indisvalid THEN 'INVALID' END)
FROM relations JOIN pg_index ON indexrelid = relations.oid
UNION ALL
SELECT 'constraint ' || name || '.' || conname, pg_get_constraintdef(pg_constraint.oid)
FROM relations JOIN pg_constraint ON conrelid = relations.oid
UNION ALL
SELECT 'trigger ' || name || '.' || tgname, pg_get_triggerdef(pg_trigger.oid)
FROM relations JOIN pg_trigger ON tgrelid = relations.oid WHERE NOT tgisinternal
UNION ALL
SELECT 'policy ' || name || '.' || polname, pg_get_expr(polqual, polrelid)
FROM relations JOIN pg_policy ON polrelid = relations.oid
UNION ALL
SELECT 'type ' || oid::regtype,
    (SELECT string_agg(enumlabel, ', ' ORDER BY enumsortorder) FROM pg_enum WHERE enumtypid = pg_type.oid)
FROM pg_type WHERE oid >= 16384 AND typtype IN ('e', 'd', 'r') AND typnamespace IN (SELECT oid FROM spaces)
UNION ALL
SELECT 'function ' || oid::regprocedure, prosrc FROM pg_proc
WHERE oid >= 16384 AND pronamespace IN (SELECT oid FROM spaces)
    AND oid NOT IN (SELECT objid FROM pg_depend WHERE classid = 'pg_proc'::regclass AND deptype = 'e')
