/**
 * The destinations of a backup. A file is written under a temporary name and renamed once it is complete and synced.
 * Standard output receives each partition only when it is complete (up to a size limit), so that a partition can be
 * retried after a failover.
 */
import { randomBytes } from 'node:crypto';
import { KeyvalError } from '../../errors.ts';
import { fileInfo, followLink, GrowingFile, removeFile, replaceFile, syncFolderOf } from '../../io/fs/long-files.ts';
import { print, ReaderGone } from '../shared/streams.ts';
import { usage } from '../shared/values.ts';

/** Receives the blocks of a backup. Disposing of it before `complete` is called removes the partial file. */
export interface BackupOutput extends AsyncDisposable {
  add(block: Uint8Array): void;
  /** Writes out the buffered blocks that do not have to stay in memory for a possible rollback. */
  drain(): Promise<void>;
  /** Writes out all added blocks and commits them, so that a later rollback leaves them in place. */
  commit(): Promise<void>;
  /** Discards the blocks added since the last commit. Returns false if some of them can no longer be retracted. */
  rollBack(): Promise<boolean>;
  complete(): Promise<void>;
}

/** The maximum number of bytes of one partition that are buffered before they are written to standard output. */
const HELD_BYTES_MAX = 64 * 1024 * 1024;

export class StreamOutput implements BackupOutput {
  readonly #write: (bytes: Uint8Array) => Promise<void>;
  #blocks: Uint8Array[] = [];
  /** The number of bytes added since the last commit. */
  #bytes = 0;

  constructor(write: (bytes: Uint8Array) => Promise<void> = print) {
    this.#write = write;
  }

  add(block: Uint8Array): void {
    this.#blocks.push(block);
    this.#bytes += block.length;
  }

  async drain(): Promise<void> {
    if (this.#bytes > HELD_BYTES_MAX) await this.#flush();
  }

  async commit(): Promise<void> {
    await this.#flush();
    this.#bytes = 0;
  }

  rollBack(): Promise<boolean> {
    if (this.#bytes > HELD_BYTES_MAX) return Promise.resolve(false);
    this.#blocks = [];
    this.#bytes = 0;
    return Promise.resolve(true);
  }

  complete(): Promise<void> {
    return this.commit();
  }

  async #flush(): Promise<void> {
    try {
      for (const block of this.#blocks.splice(0)) await this.#write(block);
    } catch (error) {
      if (!(error instanceof ReaderGone)) throw error;
      throw new KeyvalError('KV_CLOSED', 'standard output was closed by its reader, so the backup is incomplete');
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return Promise.resolve();
  }
}

export class FileOutput implements BackupOutput {
  readonly #path: string;
  readonly #partial: string;
  readonly #file: GrowingFile;
  readonly #force: boolean;
  #blocks: Uint8Array[] = [];
  #committedBytes = 0;

  private constructor(path: string, partial: string, file: GrowingFile, force: boolean) {
    this.#path = path;
    this.#partial = partial;
    this.#file = file;
    this.#force = force;
  }

  /**
   * Creates the temporary file for a backup. With `force`, the backup may replace an existing file or the target of a
   * symbolic link.
   * @throws KeyvalError KV_USAGE if the path exists without `force` or cannot be written.
   */
  static async open(named: string, force: boolean): Promise<FileOutput> {
    await checkOverwrite(named, force);
    const path = await followLink(named);
    // The random suffix keeps concurrent backups to the same path from sharing a temporary file.
    const partial = `${path}.${randomBytes(4).toString('hex')}.partial`;
    return new FileOutput(path, partial, await GrowingFile.createPrivate(partial), force);
  }

  add(block: Uint8Array): void {
    this.#blocks.push(block);
  }

  drain(): Promise<void> {
    return this.#file.appendAll(this.#blocks.splice(0));
  }

  async commit(): Promise<void> {
    await this.drain();
    this.#committedBytes = this.#file.length;
  }

  async rollBack(): Promise<boolean> {
    this.#blocks = [];
    await this.#file.truncateTo(this.#committedBytes);
    return true;
  }

  async complete(): Promise<void> {
    await this.drain();
    await this.#file.sync();
    await checkOverwrite(this.#path, this.#force);
    await replaceFile(this.#partial, this.#path);
    await syncFolderOf(this.#path);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#file.close();
    await removeFile(this.#partial);
  }
}

async function checkOverwrite(path: string, force: boolean): Promise<void> {
  const facts = await fileInfo(path);
  if (facts?.regular === false) throw usage(`${path} is not a regular file; specify a file, or - for standard output`);
  if (facts !== null && !force) throw usage(`${path} already exists; use --force to replace it`);
}
