/**
 * Reads and writes the SQLite table `keyval_rosters`, which lists the members that hold a cluster's data (S29). Older
 * versions of keyval ignore this table.
 */
import * as v from 'valibot';
import type { Roster } from '../../durable/store-port.ts';
import type { Database } from './database.ts';

const TABLE = 'keyval_rosters';
const CREATE = `CREATE TABLE IF NOT EXISTS ${TABLE} (cluster text NOT NULL, roster text NOT NULL, PRIMARY KEY (cluster)) STRICT`;

const id = v.pipe(v.number(), v.safeInteger(), v.minValue(0));
const rosterJson = v.pipe(
  v.string(),
  v.parseJson(),
  v.object({ mapVersion: id, node: id, members: v.array(v.object({ id, address: v.string() })) }),
);

/** Returns the stored rosters, leaving out malformed rows. The caller has begun a transaction. */
export async function readRosters(database: Database): Promise<Roster[]> {
  if (!(await database.tables()).includes(TABLE)) return [];
  const rows = await database.query(`SELECT cluster, roster FROM ${TABLE} ORDER BY cluster`);
  return rows.flatMap(([cluster, json]) => {
    const parsed = v.safeParse(rosterJson, json);
    return parsed.success ? [{ cluster: cluster as string, ...parsed.output }] : [];
  });
}

/** Replaces the stored rosters, and creates the table if it is missing. The caller has begun a transaction. */
export async function writeRosters(database: Database, rosters: readonly Roster[]): Promise<void> {
  await database.query(CREATE);
  await database.query(`DELETE FROM ${TABLE}`);
  for (const { cluster, ...roster } of rosters)
    await database.query(`INSERT INTO ${TABLE} (cluster, roster) VALUES (?, ?)`, cluster, JSON.stringify(roster));
}
