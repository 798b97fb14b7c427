/**
 * The outputs of an export or a backup. A file is written under a temporary name and renamed once it is complete and
 * synced. Standard output can receive each partition only when it is complete (up to a size limit), so that a partition
 * can be retried after a failover.
 */
import { randomBytes } from 'node:crypto';
import { usage } from '../../errors.ts';
import { fileInfo, followLink, GrowingFile, removeFile, replaceFile, syncFolderOf } from '../../io/fs/long-files.ts';

/** Receives blocks of bytes. The writer commits them after each partition. */
export interface Output {
  add(block: Uint8Array): void;
  /** Writes out the buffered blocks that do not have to stay in memory for a possible rollback. */
  drain(): Promise<void>;
  /** Writes out all added blocks and commits them, so that a later rollback leaves them in place. */
  commit(): Promise<void>;
  /** Discards the blocks added since the last commit. Returns false if some of them can no longer be retracted. */
  rollBack(): Promise<boolean>;
  complete(): Promise<void>;
}

/** The maximum number of bytes of one partition that a backup buffers before they are written to standard output. */
const HELD_BYTES_MAX = 64 * 1024 * 1024;

export class StreamOutput implements Output {
  readonly #write: (bytes: Uint8Array) => Promise<void>;
  readonly #heldBytesMax: number;
  #blocks: Uint8Array[] = [];
  /** The number of bytes added since the last commit. */
  #bytes = 0;

  constructor(write: (bytes: Uint8Array) => Promise<void>, heldBytesMax: number = HELD_BYTES_MAX) {
    this.#write = write;
    this.#heldBytesMax = heldBytesMax;
  }

  add(block: Uint8Array): void {
    this.#blocks.push(block);
    this.#bytes += block.length;
  }

  async drain(): Promise<void> {
    if (this.#bytes > this.#heldBytesMax) await this.#flush();
  }

  async commit(): Promise<void> {
    await this.#flush();
    this.#bytes = 0;
  }

  rollBack(): Promise<boolean> {
    if (this.#bytes > this.#heldBytesMax) return Promise.resolve(false);
    this.#blocks = [];
    this.#bytes = 0;
    return Promise.resolve(true);
  }

  complete(): Promise<void> {
    return this.commit();
  }

  async #flush(): Promise<void> {
    for (const block of this.#blocks.splice(0)) await this.#write(block);
  }
}

/** Appends to a temporary file, and renames it to `path` when it is complete. */
export class FileOutput implements Output {
  readonly path: string;
  readonly file: GrowingFile;
  #blocks: Uint8Array[] = [];
  #committedBytes: number;

  constructor(path: string, temporary: GrowingFile) {
    this.path = path;
    this.file = temporary;
    this.#committedBytes = temporary.length;
  }

  add(block: Uint8Array): void {
    this.#blocks.push(block);
  }

  drain(): Promise<void> {
    return this.file.appendAll(this.#blocks.splice(0));
  }

  async commit(): Promise<void> {
    await this.drain();
    this.#committedBytes = this.file.length;
  }

  async rollBack(): Promise<boolean> {
    this.#blocks = [];
    if (this.file.length !== this.#committedBytes) await this.file.truncateTo(this.#committedBytes);
    return true;
  }

  async complete(): Promise<void> {
    await this.drain();
    await this.file.sync();
    await this.rename();
  }

  protected rename(): Promise<void> {
    return replaceFile(this.file.path, this.path);
  }
}

/** The file of a backup. Disposing of it before `complete` is called removes the temporary file. */
export class BackupFile extends FileOutput {
  #force = false;

  /**
   * Creates the temporary file for a backup. With `force`, the backup may replace an existing file or the target of a
   * symbolic link.
   * @throws KeyvalError KV_USAGE if the path exists without `force` or cannot be written.
   */
  static async open(named: string, force: boolean): Promise<BackupFile> {
    await checkOverwrite(named, force);
    const path = await followLink(named);
    // The random suffix keeps concurrent backups to the same path from sharing a temporary file.
    const temporary = await GrowingFile.createPrivate(`${path}.${randomBytes(4).toString('hex')}.partial`);
    const output = new BackupFile(path, temporary);
    output.#force = force;
    return output;
  }

  protected override async rename(): Promise<void> {
    await checkOverwrite(this.path, this.#force);
    await super.rename();
    await syncFolderOf(this.path);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.file.close();
    await removeFile(this.file.path);
  }
}

async function checkOverwrite(path: string, force: boolean): Promise<void> {
  const info = await fileInfo(path);
  if (info?.regular === false) throw usage(`${path} is not a regular file; specify a file, or - for standard output`);
  if (info !== null && !force) throw usage(`${path} already exists; use --force to replace it`);
}
