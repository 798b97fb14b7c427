/**
 * Edits a small file atomically. Readers never see a partial write, and concurrent editors cannot overwrite each
 * other's changes.
 */
import { type FileHandle, open, realpath, rename, rm, stat } from 'node:fs/promises';
import { KeyvalError } from '../../errors.ts';
import { describeFileError, unusableFile } from './file-errors.ts';
import { type NamedFile, readNamedFile } from './watched-file.ts';

/**
 * Replaces a file's contents with the result of `edit`, which receives the current text, or null if the file does not
 * exist. The owner, mode and symbolic links are preserved; a new file gets mode 0600.
 * @throws KeyvalError KV_USAGE if the file cannot be edited. A KeyvalError thrown by `edit` is passed on.
 */
export async function editFile(file: NamedFile, edit: (text: string | null) => string): Promise<void> {
  const path = await realpath(file.path).catch(() => file.path);
  const draft = `${path}.editing`;
  await using handle = await openDraft(draft, file.option);
  try {
    const before = await stat(path).catch((cause) => (cause.code === 'ENOENT' ? null : Promise.reject(cause)));
    await handle.writeFile(edit(before === null ? null : readNamedFile(file)));
    if (before !== null) {
      await handle.chown(before.uid, before.gid);
      await handle.chmod(before.mode);
    }
    await handle.sync();
    await rename(draft, path);
  } catch (cause) {
    await rm(draft, { force: true });
    if (cause instanceof KeyvalError) throw cause;
    if ((cause as NodeJS.ErrnoException).code === 'EBUSY') {
      const text = `${path} cannot be replaced because it is mounted as a single file; mount its directory instead`;
      throw unusableFile(file.option, text, cause);
    }
    throw unusableFile(file.option, describeFileError(path, cause), cause);
  }
}

async function openDraft(draft: string, option: string): Promise<FileHandle> {
  try {
    return await open(draft, 'wx', 0o600);
  } catch (cause) {
    const why =
      (cause as NodeJS.ErrnoException).code === 'EEXIST'
        ? `another command is changing the file; try again, or remove ${draft} if none is running`
        : `the folder cannot be written: ${describeFileError(draft, cause)}`;
    throw unusableFile(option, why, cause);
  }
}
