/** S9, S25: makes the tables that are missing, and decides whether a store is for this cluster. All within a transaction. */
import { StoreError, type StoreUser } from '../../durable/store-port.ts';
import { areOfOneCluster, recoveriesOf } from '../../protocol/cluster-id.ts';
import type { Database } from './database.ts';
import { creationOf, type Owner, ownerOf, SELECT_OWNER, STORE_FORMAT, TABLES } from './tables.ts';

/** Reads the one column that every format has. */
export async function checkFormat(database: Database): Promise<void> {
  const format = (await database.query('SELECT format FROM keyval_store'))[0]?.[0] ?? STORE_FORMAT;
  if (format === STORE_FORMAT) return;
  throw new StoreError(
    'unfit',
    `it has format ${format}, and this keyval knows format ${STORE_FORMAT}; run the newer keyval, or take the keys out with its keyval backup --store and put them back with keyval restore`,
  );
}

export function isOwnedBy(owner: Owner | null, { cluster, partitions }: StoreUser): boolean {
  return owner?.cluster === cluster && owner.partitions === partitions && owner.format === STORE_FORMAT;
}

/** Writes nothing to a store that is in order, so that one on a full disk can be loaded. */
export async function takeOwnership(database: Database, user: StoreUser, adopt: string | null): Promise<void> {
  await makeTables(database);
  if (isOwnedBy(ownerOf((await database.query(SELECT_OWNER))[0]), user)) return;
  const { forUpdate } = database.dialect;
  const owner = ownerOf((await database.query(`${SELECT_OWNER} ${forUpdate}`))[0]);
  if (isOwnedBy(owner, user)) return;
  if (owner !== null) checkOwner(owner, user, adopt);
  // Waits for the batches of the former owner; its later ones see the new owner.
  const writers = await database.query(`SELECT cluster FROM keyval_partitions ORDER BY partition ${forUpdate}`);
  const member = database.kind === 'local' ? user.address : '';
  if (owner !== null)
    return void (await database.query('UPDATE keyval_store SET cluster = ?, member = ?', user.cluster, member));
  for (const [cluster] of writers) if (cluster !== null) checkCluster(cluster as string, user.cluster, adopt);
  const insert = 'INSERT INTO keyval_store (id, format, cluster, partitions, member) VALUES (1, ?, ?, ?, ?)';
  await database.query(insert, STORE_FORMAT, user.cluster, user.partitions, member);
}

async function makeTables(database: Database): Promise<void> {
  const present = await database.tables();
  if (present.includes('keyval_store')) await checkFormat(database);
  const missing = TABLES.filter((table) => !present.includes(table));
  for (const table of missing) await database.query(creationOf(table, database.dialect));
  // A mark does not outlive its rows: the copy's writer would add differences to nothing (S8).
  const unmark = 'UPDATE keyval_partitions SET cluster = NULL';
  if (missing.includes('keyval_keys')) await database.query(unmark);
  else if (missing.includes('keyval_pieces'))
    await database.query(`${unmark} WHERE partition IN (SELECT partition FROM keyval_keys WHERE value IS NULL)`);
}

function checkOwner({ cluster, partitions }: Owner, user: StoreUser, adopt: string | null): void {
  checkCluster(cluster, user.cluster, adopt);
  if (partitions === user.partitions) return;
  throw new StoreError(
    'unfit',
    `it has ${partitions} partitions, and this cluster ${user.partitions}; found the cluster with --partitions ${partitions}, or move the keys with keyval backup --store and keyval restore`,
  );
}

function checkCluster(owner: string, own: string, adopt: string | null): void {
  if (owner === own || owner === adopt) return;
  // The file of a member that was away may have missed a forced recovery of the cluster that is adopted, too.
  if (isRecoveryOf(owner, own) || (adopt !== null && isRecoveryOf(owner, adopt))) return;
  const advice = areOfOneCluster(owner, own)
    ? 'that one was recovered by force without this node, which may join it with an empty state directory'
    : `name another store, or, if that cluster is gone for good, take over its keys with --store-adopt ${owner}`;
  throw new StoreError('unfit', `it belongs to cluster ${owner}, and this is cluster ${own}; ${advice}`);
}

function isRecoveryOf(former: string, later: string): boolean {
  return areOfOneCluster(former, later) && recoveriesOf(later) > recoveriesOf(former);
}
