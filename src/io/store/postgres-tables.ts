/**
 * Decides which of the keyval tables on PostgreSQL's search path belong to this store. Statements name tables without a
 * schema, so they use the first table of that name on the path. Missing tables are created in the first schema.
 */
import type { Database } from './database.ts';
import { TABLES } from './tables.ts';

const LIST = `SELECT relname, nspname, nspname = current_schema(),
    pg_has_role(relowner, 'USAGE') OR has_table_privilege(pg_class.oid, ?::text)
  FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace
  WHERE relname = ANY (?::name[]) AND relkind IN ('r', 'p') AND nspname = ANY (current_schemas(false))
  ORDER BY array_position(current_schemas(false), nspname)`;

type Found = readonly [table: string, schema: string, isInFirstSchema: boolean, isAccessible: boolean];

export class PostgresTables {
  readonly #privileges: string;
  readonly #warn: (message: string) => void;
  /**
   * The schemas whose tables this store has used. If the role later loses its privileges on one, queries must fail
   * rather than create an empty store in another schema.
   */
  readonly #schemasInUse: Set<string> = new Set();
  readonly #schemasReported: Set<string> = new Set();

  constructor(isReadOnly: boolean, warn: (message: string) => void) {
    this.#privileges = isReadOnly ? 'SELECT' : 'INSERT, UPDATE, DELETE';
    this.#warn = warn;
  }

  /**
   * Returns the names of this store's tables. A later schema of the path belongs to another store if the role has no
   * access to its tables, or if an earlier schema has a `keyval_store` too.
   */
  async list(database: Database): Promise<string[]> {
    const found = (await database.query(LIST, this.#privileges, `{${TABLES.join()}}`)) as unknown as Found[];
    const shadowed = found.flatMap(([table, schema]) => (table === 'keyval_store' ? [schema] : [])).slice(1);
    for (const [, schema, isInFirstSchema, isAccessible] of found)
      if (isInFirstSchema || isAccessible) this.#schemasInUse.add(schema);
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
}
