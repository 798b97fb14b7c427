/**
 * Deletes a rescue file (writes saved at shutdown) once the durable store has advanced past everything in it (S32). If
 * a partition was loaded without the file, the rows that the load missed are first copied to a backup file (S19).
 */
import { smallestOf } from '../../base/arrays.ts';
import { compareRevisions, NO_REVISION, type Revision } from '../../base/revision.ts';
import type { ClusterMap } from '../../cluster/cluster-map.ts';
import type { StoredPartition } from '../../cluster/map-store.ts';
import { BackupWriter } from '../../durable/backup-writer.ts';
import { RESCUE_SUFFIX } from '../../durable/rescue-port.ts';
import { StoreError } from '../../durable/store-port.ts';
import { RowReader } from '../../durable/stored-rows.ts';
import { haveSameOrigin } from '../../protocol/cluster-id.ts';
import type { NodeContext } from '../context.ts';
import type { RescueFile, RescueFiles, Section } from './rescue-files.ts';

export class RescueCleanup {
  readonly #context: NodeContext;
  readonly #rescues: RescueFiles;
  /**
   * The names of the rescue files that were ever found to belong to this cluster or to the one it adopted. They are
   * remembered because an adopted store's watermarks, which prove this, are soon overwritten.
   */
  readonly #relevant: Set<string> = new Set();
  #isBusy = false;

  constructor(context: NodeContext, rescues: RescueFiles) {
    this.#context = context;
    this.#rescues = rescues;
  }

  /** Starts to remove one file that is no longer needed, if there is one. */
  tick(clusterMap: ClusterMap): void {
    const rescues = this.#rescues;
    const { store } = clusterMap;
    if (this.#isBusy || rescues.state !== 'verified' || store === undefined || this.#context.stopping) return;
    for (const file of rescues.files.values()) {
      if (rescues.isRelevant(file)) this.#relevant.add(file.name);
      if (!this.#relevant.has(file.name)) {
        rescues.warnIfForeign(file);
        continue;
      }
      const isStored = ({ partition, mark }: Section): boolean => {
        const stored = store.partitions[partition];
        if (stored === undefined || !isFloorOfStoredMark(stored)) return false;
        // A rescue file whose revision equals the floor may still be needed, if the stored copy that raised the floor
        // has since been lost (S24).
        const order = compareRevisions(stored.floor, mark);
        return order > 0 || (order === 0 && rescues.newest(partition) === null);
      };
      if (file.sections.every(isStored)) return void this.#remove(file, clusterMap);
    }
  }

  async #remove(file: RescueFile, clusterMap: ClusterMap): Promise<void> {
    const { folder, files } = this.#rescues;
    const { log } = this.#context;
    const path = folder.pathOf(file.name);
    this.#isBusy = true;
    files.delete(file.name);
    try {
      const skipped = new Map<Section, Revision>();
      for (const section of file.sections) {
        const included = includedRevision(section, clusterMap);
        if (compareRevisions(included, section.mark) < 0) skipped.set(section, included);
      }
      if (skipped.size > 0) await this.#saveSkipped(file, skipped);
      await folder.remove(file.name);
      log.write('info', 'rescue file removed', { file: path });
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      log.write('warn', 'rescue file cannot be removed', { file: path, why: error.message });
    }
    this.#isBusy = false;
  }

  async #saveSkipped(file: RescueFile, skipped: ReadonlyMap<Section, Revision>): Promise<void> {
    const { folder } = this.#rescues;
    const name = `${file.name.slice(0, -RESCUE_SUFFIX.length)}.backup`;
    const counts = { rows: 0 };
    await folder.write(name, this.#encodeBackup(file, skipped, counts));
    if (counts.rows === 0) await folder.remove(name);
    this.#context.log.write('warn', 'rescue file was not applied: the cluster continued without it', {
      file: folder.pathOf(file.name),
      partitions: skipped.size,
      rows: counts.rows,
      backup: counts.rows === 0 ? null : folder.pathOf(name),
      advice: 'run keyval restore on the backup to add the keys that are missing now; deletions are not replayed',
    });
  }

  async *#encodeBackup(
    { header }: RescueFile,
    skipped: ReadonlyMap<Section, Revision>,
    counts: { rows: number },
  ): AsyncGenerator<Uint8Array> {
    const { cluster, partitions, version } = header;
    const begunMs = smallestOf(header.parts.map(({ mark }) => mark.unixMs));
    const chunks: Uint8Array[] = [];
    const writer = new BackupWriter({ cluster, partitions, prefix: '', begunMs, version }, (bytes) =>
      chunks.push(bytes),
    );
    for (const [section, included] of skipped) {
      if (section.damage !== null) continue;
      const { partition, mark } = section;
      writer.partition(partition, mark, mark.unixMs);
      for await (const page of this.#rescues.read(section)) {
        for (const row = new RowReader(page); row.next();) {
          if (row.isRemoval || compareRevisions(row, included) <= 0) continue;
          const ttlMs = row.deadlineMs === 0 ? 0 : Math.max(1, row.deadlineMs - mark.logMs);
          writer.row(page.subarray(row.keyStart, row.keyEnd), page.subarray(row.keyEnd, row.end), row, ttlMs);
          counts.rows += 1;
        }
        yield* chunks.splice(0);
      }
      writer.endPartition();
    }
    writer.finish();
    yield* chunks;
  }
}

/**
 * Returns true if the partition's floor revision proves that some store has reached it. That is not so before the first
 * watermark is recorded, or after `keyval cluster load --accept-loss` has set the floor to the loaded revision, which
 * may exist only in a rescue file.
 */
function isFloorOfStoredMark({ floor, source }: StoredPartition): boolean {
  return floor.operation > 0 && (source === null || compareRevisions(floor, source) !== 0);
}

/** Returns the revision up to which the partition's current history is known to include the writes of `section`. */
function includedRevision({ partition, mark }: Section, { settings, store }: ClusterMap): Revision {
  const forks = store?.partitions[partition]?.forks.filter(({ firstEpoch }) => firstEpoch > mark.epoch) ?? [];
  const [lowest] = forks.sort(compareRevisions);
  if (lowest !== undefined) return lowest;
  // A forced recovery continues from the memory of one survivor, which may have lacked any of the writes.
  const wasRecovered = mark.cluster !== settings.clusterId && haveSameOrigin(mark.cluster, settings.clusterId);
  return wasRecovered ? NO_REVISION : mark;
}
