/** Loads the `--users` file when the node starts, and reloads it whenever it changes. */
import { resolve } from 'node:path';
import type { Log } from '../base/ports.ts';
import { WatchedFiles } from '../io/fs/watched-file.ts';
import { inSlices } from '../io/threads/threads.ts';
import type { Access } from '../node/access/access.ts';
import { parseUsers, parseUsersInSteps, type UsersDocument, wildcardWarning } from '../node/access/users-document.ts';

export class WatchedUsers {
  readonly #path: string;
  readonly #log: Log;
  readonly #file: WatchedFiles<UsersDocument>;
  #access: Access | null = null;

  /**
   * Reads the users file and starts watching it.
   * @throws KeyvalError KV_USAGE if the file is unreadable or invalid.
   */
  constructor(given: string, log: Log) {
    const path = resolve(given);
    this.#path = path;
    this.#log = log;
    this.#file = new WatchedFiles({
      files: [{ option: '--users', path }],
      parse: ([text = '']) => parseUsers(text, path),
      // Parsing a large file can take longer than a short lease, so a running node yields to the event loop while it
      // parses.
      parseAsync: ([text = '']) => inSlices(parseUsersInSteps(text, path)),
      changed: async (users) => {
        if (this.#access !== null) await inSlices(this.#access.replaceInSteps(users));
        this.#logRead(users);
      },
      refused: (message) => log.write('warn', 'users file refused: the former users stay in force', { message }),
    });
  }

  /** Loads the current users into `access`, and keeps it up to date when the file changes. */
  attachTo(access: Access): void {
    this.#access = access;
    access.replace(this.#file.current);
    this.#logRead(this.#file.current);
  }

  #logRead({ users }: UsersDocument): void {
    this.#log.write('info', 'users file read', { path: this.#path, users: users.length });
    const message = wildcardWarning(users);
    if (message !== null) this.#log.write('warn', 'a permission contains a literal *', { path: this.#path, message });
  }

  close(): void {
    this.#file.close();
  }
}
