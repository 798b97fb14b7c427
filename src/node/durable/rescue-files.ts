/**
 * Finds and verifies the rescue files in which earlier runs of this node saved unstored writes at shutdown, and
 * provides their rows when a partition is loaded (S32).
 */
import { compareRevisions, type Revision } from '../../base/revision.ts';
import type { RescueFolder } from '../../durable/rescue-port.ts';
import { StoreError, type Watermark } from '../../durable/store-port.ts';
import { haveSameOrigin } from '../../protocol/cluster-id.ts';
import type { NodeContext } from '../context.ts';
import { type RescueHeader, type RescuePart, RescueReader } from './rescue-format.ts';
import type { StoreSession } from './store-session.ts';

/** The rows of one partition in a rescue file. */
export interface Section extends RescuePart {
  readonly file: string;
  /** The byte offset in the file at which the rows start. Null until the rows have been verified. */
  offset: number | null;
  /** The reason why the rows cannot be read, or null if no damage has been found. */
  damage: string | null;
}

export interface RescueFile {
  readonly name: string;
  readonly header: RescueHeader;
  readonly sections: readonly Section[];
}

export class RescueFiles {
  /** The rescue files with a readable header, by file name. */
  readonly files: Map<string, RescueFile> = new Map();
  /** Maps the name of each rescue file with an unreadable header to the error message. */
  readonly unreadable: Map<string, string> = new Map();
  /** The progress of `scan`. In the state `listed`, the headers have been read and the rows are being verified. */
  state: 'listing' | 'listed' | 'verified' = 'listing';
  readonly folder: RescueFolder;
  readonly #context: NodeContext;
  readonly #session: StoreSession;
  readonly #warned: Set<RescueFile> = new Set();

  constructor(context: NodeContext, session: StoreSession, folder: RescueFolder) {
    this.#context = context;
    this.#session = session;
    this.folder = folder;
  }

  /** Reads and verifies all files in the folder. It logs the files that are damaged. */
  async scan(): Promise<void> {
    const readers = new Map<RescueFile, RescueReader>();
    const names = await this.folder.list().catch((error) => void this.#logUnusable(error, null));
    for (const name of names ?? []) {
      const reader = new RescueReader(this.folder, name);
      try {
        const header = await reader.readHeader();
        const sections = header.parts.map((part) => ({ ...part, file: name, offset: null, damage: null }));
        const file = { name, header, sections };
        this.files.set(name, file);
        readers.set(file, reader);
      } catch (error) {
        this.unreadable.set(name, this.#logUnusable(error, null));
      }
    }
    this.state = 'listed';
    for (const [file, reader] of readers) await this.#verify(file, reader);
    this.state = 'verified';
  }

  async #verify({ name, sections }: RescueFile, reader: RescueReader): Promise<void> {
    try {
      for (const section of sections) {
        const { offset } = reader;
        for await (const _ of reader.readSection());
        section.offset = offset;
      }
      this.#context.log.write('info', 'rescue file found', {
        file: this.folder.pathOf(name),
        partitions: sections.length,
      });
    } catch (error) {
      const lost = sections.filter(({ offset }) => offset === null);
      const damage = this.#logUnusable(error, lost.length);
      for (const section of lost) section.damage = damage;
    }
  }

  /** Logs a `StoreError` and returns its message. `partitions` is the number affected, or null if that is unknown. */
  #logUnusable(error: unknown, partitions: number | null): string {
    if (!(error instanceof StoreError)) throw error;
    const advice = 'repair the cause and restart this node, or delete the file once all partitions have been loaded';
    this.#context.log.write('error', 'rescue file cannot be read', { why: error.message, partitions, advice });
    return error.message;
  }

  /** Returns whether the file was written by this cluster, or by the cluster whose store this one has adopted. */
  isRelevant({ header }: RescueFile): boolean {
    const { clusterId = '', partitions } = this.#context.clusterMap?.settings ?? {};
    if (header.partitions !== partitions) return false;
    if (haveSameOrigin(header.cluster, clusterId)) return true;
    return [...this.#session.copies.values()].some(({ mark }) => mark && haveSameOrigin(mark.cluster, header.cluster));
  }

  /**
   * Logs a warning, once per file, that a rescue file belongs to another cluster. The file would otherwise be ignored
   * silently.
   */
  warnIfForeign(file: RescueFile): void {
    if (!this.#session.knowsCopies || this.#warned.has(file)) return;
    this.#warned.add(file);
    this.#context.log.write('warn', 'rescue file belongs to another cluster', {
      file: this.folder.pathOf(file.name),
      cluster: file.header.cluster,
      advice: 'move it to a node of that cluster, or of a new cluster that adopts its store',
    });
  }

  /** Returns a partition's sections from all rescue files that belong to this cluster, newest first. */
  sectionsOf(partition: number): Section[] {
    return [...this.files.values()]
      .filter((file) => this.isRelevant(file))
      .flatMap(({ sections }) => sections.filter((section) => section.partition === partition))
      .sort((one, other) => compareRevisions(other.mark, one.mark));
  }

  /**
   * Returns the newest rescue file section that can be applied to the partition's stored copy, or null if there is
   * none. Only a section that is newer than the stored copy qualifies, so a stale file cannot roll a key back.
   */
  newest(partition: number): Section | null {
    const mark = this.#session.markOf(partition);
    const usable = this.sectionsOf(partition).filter((one) => one.offset !== null && this.problemOf(one) === null);
    return usable.find((section) => isNewer(section.mark, mark)) ?? null;
  }

  /** Returns the reason why a rescue file section cannot be applied, or null if no problem is known. */
  problemOf(section: Section): string | null {
    if (section.damage !== null) return section.damage;
    const { damage, knowsCopies, store } = this.#session;
    if (!knowsCopies) return damage === null ? null : `${store.name} is damaged and must be moved away`;
    if (appliesToCopy(section, this.#session.markOf(section.partition))) return null;
    return `${this.folder.pathOf(section.file)} contains changes to a newer copy than the one in ${store.name}`;
  }

  /**
   * Yields the pages of rows of a verified rescue file section.
   * @throws StoreError if the file cannot be read. The section is then never used again.
   */
  async *read(section: Section): AsyncGenerator<Uint8Array> {
    try {
      yield* new RescueReader(this.folder, section.file, section.offset as number).readSection();
    } catch (error) {
      section.damage = this.#logUnusable(error, 1);
      throw error;
    }
  }
}

export function isNewer(one: Revision, other: Revision | null): boolean {
  return other === null || compareRevisions(one, other) > 0;
}

/**
 * Returns true if applying the rescued rows of `part` to the stored copy with the watermark `mark` yields the
 * partition's complete state.
 */
export function appliesToCopy({ since, firstEpoch, mark: { cluster } }: RescuePart, mark: Watermark | null): boolean {
  if (since === null) return true;
  return mark !== null && mark.cluster === cluster && mark.epoch >= firstEpoch && mark.position >= since;
}
