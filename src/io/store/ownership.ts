/**
 * Creates missing tables, and checks that a store belongs to this cluster or may be adopted by it (S9, S25). All
 * functions expect an open transaction.
 */
import { counted } from '../../base/counted.ts';
import { StoreError, type StoreIdentity } from '../../durable/store-port.ts';
import { haveSameOrigin, recoveriesOf } from '../../protocol/cluster-id.ts';
import type { Database, MayOwn } from './database.ts';
import { createTableSql, LOG_FORMAT, type Owner, ownerOf, SELECT_OWNER, STORE_FORMAT, TABLES } from './tables.ts';

/**
 * Throws a `StoreError` if the store's format version is not supported. It reads only the `format` column, which exists
 * in every version.
 */
export async function checkFormat(database: Database): Promise<void> {
  const format = (await database.query('SELECT format FROM keyval_store'))[0]?.[0] ?? STORE_FORMAT;
  const newest = database.kind === 'local' ? LOG_FORMAT : STORE_FORMAT;
  if (Number(format) >= STORE_FORMAT && Number(format) <= newest) return;
  throw new StoreError(
    'unfit',
    `the store has format ${format}, but this version of keyval supports formats up to ${newest}; upgrade keyval, or run keyval backup --store with the newer version and keyval restore with this one`,
  );
}

export function isOwnedBy(owner: Owner | null, { cluster, partitions }: StoreIdentity): boolean {
  if (owner === null || owner.format < STORE_FORMAT || owner.format > LOG_FORMAT) return false;
  return owner.cluster === cluster && owner.partitions === partitions;
}

/**
 * Creates missing tables and records this cluster as the store's owner. It writes nothing if the store is already set
 * up, so that a store on a full disk can still be loaded.
 */
export async function takeOwnership(database: Database, user: StoreIdentity, adopt: string | null): Promise<void> {
  await createMissingTables(database, (owner) => {
    if (owner === null) return user.hasUsedStore === true || adopt !== null;
    return haveSameOrigin(owner, user.cluster) || (adopt !== null && haveSameOrigin(owner, adopt));
  });
  if (isOwnedBy(ownerOf((await database.query(SELECT_OWNER))[0]), user)) return;
  const { forUpdate } = database.dialect;
  const owner = ownerOf((await database.query(`${SELECT_OWNER} ${forUpdate}`))[0]);
  if (isOwnedBy(owner, user)) return;
  if (owner !== null) checkOwner(owner, user, adopt);
  // Locking these rows waits for the previous owner's in-flight batches. Its later batches will see the new owner and
  // fail.
  const writers = await database.query(`SELECT cluster FROM keyval_partitions ORDER BY partition ${forUpdate}`);
  const member = database.kind === 'local' ? user.address : '';
  if (owner !== null)
    return void (await database.query('UPDATE keyval_store SET cluster = ?, member = ?', user.cluster, member));
  for (const [cluster] of writers) if (cluster !== null) checkCluster(cluster as string, user.cluster, adopt);
  const insert = 'INSERT INTO keyval_store (id, format, cluster, partitions, member) VALUES (1, ?, ?, ?, ?)';
  await database.query(insert, STORE_FORMAT, user.cluster, user.partitions, member);
}

async function createMissingTables(database: Database, mayOwn: MayOwn): Promise<void> {
  const present = await database.tables(mayOwn);
  if (present.includes('keyval_store')) await checkFormat(database);
  const missing = TABLES.filter((table) => !present.includes(table));
  for (const table of missing) await database.query(createTableSql(table, database.dialect));
  // If a table of rows was dropped, the watermarks must be cleared too. Otherwise a node would write incremental
  // changes on top of missing rows (S8).
  const unmark = 'UPDATE keyval_partitions SET cluster = NULL';
  if (missing.includes('keyval_keys')) await database.query(unmark);
  else if (missing.includes('keyval_pieces'))
    await database.query(`${unmark} WHERE partition IN (SELECT partition FROM keyval_keys WHERE value IS NULL)`);
}

function checkOwner({ cluster, partitions }: Owner, user: StoreIdentity, adopt: string | null): void {
  checkCluster(cluster, user.cluster, adopt);
  if (partitions === user.partitions) return;
  throw new StoreError(
    'unfit',
    `the store has ${counted(partitions, 'partition')}, but this cluster has ${user.partitions}; the count is fixed at the first start, so if this cluster is new, stop all nodes, move their state directories aside, and restart them on the same stores with --partitions ${partitions}; otherwise move the keys with keyval backup --store and keyval restore --store`,
  );
}

function checkCluster(owner: string, own: string, adopt: string | null): void {
  if (owner === own || owner === adopt) return;
  // A forced recovery changes the cluster ID, so the file of a member that was offline may still carry an earlier ID of
  // this cluster or of the adopted one.
  if (isRecoveryOf(owner, own) || (adopt !== null && isRecoveryOf(owner, adopt))) return;
  const advice = haveSameOrigin(owner, own)
    ? 'that cluster was recovered by force without this node; to join it, move the state directory aside and restart this node'
    : `use a different store or, if that cluster no longer exists, take over its keys with --store-adopt ${owner}`;
  throw new StoreError('unfit', `the store belongs to cluster ${owner}, but this is cluster ${own}; ${advice}`);
}

function isRecoveryOf(earlier: string, later: string): boolean {
  return haveSameOrigin(earlier, later) && recoveriesOf(later) > recoveriesOf(earlier);
}
