/**
 * Decides which of the keyval tables on PostgreSQL's search path belong to this store. Statements name tables without a
 * schema, so they use the first table of that name on the path. Missing tables are created in the first schema.
 */
import { StoreError } from '../../durable/store-port.ts';
import type { Database, MayOwn } from './database.ts';
import { TABLES } from './tables.ts';

const LIST = `SELECT relname, nspname, nspname = current_schema(),
    pg_has_role(relowner, 'USAGE') OR has_table_privilege(pg_class.oid, ?::text)
  FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace
  WHERE relname = ANY (?::name[]) AND relkind IN ('r', 'p') AND nspname = ANY (current_schemas(false))
  ORDER BY array_position(current_schemas(false), nspname)`;

type Found = readonly [table: string, schema: string, isInFirstSchema: boolean, isAccessible: boolean];

/**
 * Finds the stores in all schemas, because `current_schemas` omits a schema on which the role lacks USAGE. The first
 * schema is excluded: another node may just have created the tables there, and new tables cannot hide those.
 */
const LIST_STORES = `SELECT nspname, quote_ident(nspname),
    has_schema_privilege(pg_namespace.oid, 'USAGE') AND has_table_privilege(pg_class.oid, 'SELECT')
  FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace
  WHERE relname = 'keyval_store' AND relkind IN ('r', 'p') AND nspname IS DISTINCT FROM current_schema()`;

type FoundStore = readonly [schema: string, quotedSchema: string, isReadable: boolean];

const SELECT_PATH = "SELECT current_setting('search_path'), current_user::text, quote_ident(current_user)";

export class PostgresTables {
  readonly #privileges: string;
  readonly #warn: (message: string) => void;
  /**
   * The schemas whose tables this store has used. If the role later loses its privileges on one, queries must fail
   * rather than create an empty store in another schema.
   */
  readonly #schemasInUse: Set<string> = new Set();
  /** The schemas of the search path that are known to hold another cluster's store. */
  readonly #foreignSchemas: Set<string> = new Set();
  readonly #schemasReported: Set<string> = new Set();

  constructor(isReadOnly: boolean, warn: (message: string) => void) {
    this.#privileges = isReadOnly ? 'SELECT' : 'INSERT, UPDATE, DELETE';
    this.#warn = warn;
  }

  /**
   * Returns the names of this store's tables. A later schema of the path belongs to another store if the role has no
   * access to its tables, or if an earlier schema has a `keyval_store` too.
   * @throws StoreError if `mayOwn` is given, and the store may be in a schema to which the role has no access.
   */
  async list(database: Database, mayOwn?: MayOwn): Promise<string[]> {
    const found = (await database.query(LIST, this.#privileges, `{${TABLES.join()}}`)) as unknown as Found[];
    const [first, ...shadowed] = found.flatMap(([table, schema]) => (table === 'keyval_store' ? [schema] : []));
    for (const [, schema, isInFirstSchema, isAccessible] of found)
      if (isInFirstSchema || isAccessible) this.#schemasInUse.add(schema);
    const own = first !== undefined && this.#schemasInUse.has(first) ? first : null;
    if (mayOwn !== undefined) await this.#checkOtherStores(database, own, mayOwn);
    return TABLES.filter((name) => {
      const schema = found.find(([table]) => table === name)?.[1];
      if (schema === undefined || shadowed.includes(schema)) return false;
      if (this.#schemasInUse.has(schema)) return true;
      if (!this.#schemasReported.has(schema))
        this.#warn(
          `the keyval tables in schema ${schema} are skipped, because this role lacks ${this.#privileges} on them; its store is in the first schema of the search path`,
        );
      this.#schemasReported.add(schema);
      return false;
    });
  }

  /**
   * Throws if there is no store to use (`own` is null) and another one on the search path may be this cluster's. New
   * tables would hide it, even after the role has regained its privileges (S23).
   */
  async #checkOtherStores(database: Database, own: string | null, mayOwn: MayOwn): Promise<void> {
    const [setting, role, quotedRole] = (await database.query(SELECT_PATH))[0] as readonly [string, string, string];
    const path = schemasIn(setting, role);
    for (const [schema, quoted, isReadable] of (await database.query(LIST_STORES)) as unknown as FoundStore[]) {
      if (schema === own || !path.includes(schema) || this.#foreignSchemas.has(schema)) continue;
      if (own === null && mayOwn(isReadable ? await ownerIn(database, quoted) : null))
        throw new StoreError(
          'transient',
          `role ${role} has no access to the keyval tables in schema ${schema}, which may hold this cluster's keys; ` +
            `run GRANT USAGE ON SCHEMA ${quoted} TO ${quotedRole} and GRANT SELECT, INSERT, UPDATE, DELETE on its keyval tables, ` +
            'or remove that schema from the search path if the tables belong to another cluster',
        );
      this.#foreignSchemas.add(schema);
    }
  }
}

/** Returns the ID of the cluster that owns the store in a schema, or null if the store has no owner. */
async function ownerIn(database: Database, quotedSchema: string): Promise<string | null> {
  const rows = await database.query(`SELECT cluster FROM ${quotedSchema}.keyval_store`);
  return (rows[0]?.[0] as string | undefined) ?? null;
}

/** Returns the names of the schemas in a value of the `search_path` setting. */
function schemasIn(searchPath: string, role: string): string[] {
  return [...searchPath.matchAll(/"((?:[^"]|"")*)"|[^,\s]+/g)].map(([unquoted, quoted]) => {
    const name = quoted?.replaceAll('""', '"') ?? unquoted.toLowerCase();
    return name === '$user' ? role : name;
  });
}
