/**
 * Where the blocks of a backup go. A file is written beside its place, and takes it when it is whole and synced. Standard output
 * gets a partition when that is complete, so that one whose primary changes can be begun again there, too.
 */
import { randomBytes } from 'node:crypto';
import { KeyvalError } from '../../errors.ts';
import { fileFacts, followLink, GrowingFile, removeNote, replaceFile, syncFolderOf } from '../../io/fs/long-files.ts';
import { print, ReaderGone } from '../shared/streams.ts';
import { usage } from '../shared/values.ts';

/** Disposed of before `complete`, it leaves no file. */
export interface BackupOutput extends AsyncDisposable {
  add(block: Uint8Array): void;
  /** Writes what need not stay in memory. */
  drain(): Promise<void>;
  /** Writes all that was added; it will not be taken back. */
  keep(): Promise<void>;
  /** Forgets what was added since `keep`; false: too late. */
  takeBack(): Promise<boolean>;
  complete(): Promise<void>;
}

/** So much of a partition is held back from standard output. */
const HELD_BYTES_MAX = 64 * 1024 * 1024;

export class StreamOutput implements BackupOutput {
  readonly #write: (bytes: Uint8Array) => Promise<void>;
  #blocks: Uint8Array[] = [];
  /** Added since `keep`. */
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

  async keep(): Promise<void> {
    await this.#flush();
    this.#bytes = 0;
  }

  takeBack(): Promise<boolean> {
    if (this.#bytes > HELD_BYTES_MAX) return Promise.resolve(false);
    this.#blocks = [];
    this.#bytes = 0;
    return Promise.resolve(true);
  }

  complete(): Promise<void> {
    return this.keep();
  }

  async #flush(): Promise<void> {
    try {
      for (const block of this.#blocks.splice(0)) await this.#write(block);
    } catch (error) {
      if (!(error instanceof ReaderGone)) throw error;
      throw new KeyvalError('KV_CLOSED', 'the reader of standard output has gone: the backup is not complete');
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
  #keptBytes = 0;

  private constructor(path: string, partial: string, file: GrowingFile, force: boolean) {
    this.#path = path;
    this.#partial = partial;
    this.#file = file;
    this.#force = force;
  }

  /** `force`: it may replace a file, or the target of a symbolic link. @throws KeyvalError KV_USAGE */
  static async open(named: string, force: boolean): Promise<FileOutput> {
    await mustBeFree(named, force);
    const path = await followLink(named);
    // Two backups to one path must not write into each other.
    const partial = `${path}.${randomBytes(4).toString('hex')}.partial`;
    return new FileOutput(path, partial, await GrowingFile.createPrivate(partial), force);
  }

  add(block: Uint8Array): void {
    this.#blocks.push(block);
  }

  async drain(): Promise<void> {
    for (const block of this.#blocks.splice(0)) await this.#file.append(block);
  }

  async keep(): Promise<void> {
    await this.drain();
    this.#keptBytes = this.#file.length;
  }

  async takeBack(): Promise<boolean> {
    this.#blocks = [];
    await this.#file.cutBack(this.#keptBytes);
    return true;
  }

  async complete(): Promise<void> {
    await this.drain();
    await this.#file.sync();
    await mustBeFree(this.#path, this.#force);
    await replaceFile(this.#partial, this.#path);
    await syncFolderOf(this.#path);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#file.close();
    await removeNote(this.#partial);
  }
}

async function mustBeFree(path: string, force: boolean): Promise<void> {
  const facts = await fileFacts(path);
  if (facts?.regular === false) throw usage(`${path} is no ordinary file; name a file, or - for standard output`);
  if (facts !== null && !force) throw usage(`${path} is there already; --force replaces it`);
}
