/** `--users`: the file is read when the node starts, and again whenever it changes. */
import { resolve } from 'node:path';
import type { Log } from '../base/ports.ts';
import { WatchedFiles } from '../io/fs/watched-file.ts';
import { inSlices } from '../io/threads/slices.ts';
import type { Access } from '../node/access/access.ts';
import { parseUsers, parseUsersInSteps, type UsersDocument } from '../node/access/users-document.ts';

export class WatchedUsers {
  readonly #path: string;
  readonly #log: Log;
  readonly #file: WatchedFiles<UsersDocument>;
  #access: Access | null = null;

  /** @throws KeyvalError KV_USAGE when the file cannot be read or has a mistake */
  constructor(given: string, log: Log) {
    const path = resolve(given);
    this.#path = path;
    this.#log = log;
    this.#file = new WatchedFiles({
      files: [{ option: '--users', path }],
      parse: ([text = '']) => parseUsers(text, path),
      // A large file takes longer to load than a short lease lasts, so a running node loads it in slices.
      parseAsync: ([text = '']) => inSlices(parseUsersInSteps(text, path)),
      changed: async (users) => {
        if (this.#access !== null) await inSlices(this.#access.replaceInSteps(users));
        this.#logRead(users);
      },
      refused: (message) => log.write('warn', 'users file refused: the former users stay in force', { message }),
    });
  }

  /** `access` has the users of the file from now on. */
  feed(access: Access): void {
    this.#access = access;
    access.replace(this.#file.current);
    this.#logRead(this.#file.current);
  }

  #logRead({ users }: UsersDocument): void {
    this.#log.write('info', 'users file read', { path: this.#path, users: users.length });
  }

  close(): void {
    this.#file.close();
  }
}
