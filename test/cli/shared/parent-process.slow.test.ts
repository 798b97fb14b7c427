/** What ends a node, or a command, with whoever started it, and what does not: npm, shells, hang-ups. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import test, { type ExecutionContext } from 'ava';
import { cleanEnvironment } from '../../helpers/processes.ts';

const entry = fileURLToPath(new URL('../../../src/cli/bin/keyval-node.js', import.meta.url));
const node = `"${process.execPath}" "${entry}" --port 0 --data none`;

type Line = Readonly<Record<string, unknown>>;

/** A process, and the log of the node somewhere below it. */
class Started {
  readonly child: ChildProcess;
  readonly #lines: AsyncIterator<string>;
  /** Of the node. */
  pid = 0;

  constructor(
    t: ExecutionContext,
    [file = '', ...args]: readonly string[],
    env: Readonly<Record<string, string>> = {},
  ) {
    this.child = spawn(file, args, { stdio: ['ignore', 'pipe', 'inherit'], env: { ...cleanEnvironment, ...env } });
    this.#lines = createInterface({ input: this.child.stdout as NodeJS.ReadableStream })[Symbol.asyncIterator]();
    t.teardown(() => {
      this.child.kill('SIGKILL');
      if (this.pid > 0 && this.#isThere()) process.kill(this.pid, 'SIGKILL');
    });
  }

  #isThere(): boolean {
    try {
      return process.kill(this.pid, 0);
    } catch {
      return false;
    }
  }

  /** The next line of that event; null when all who could write one have ended. */
  async logged(event: string): Promise<Line | null> {
    for (;;) {
      const { value, done } = await this.#lines.next();
      if (done === true) return null;
      if (!value.startsWith('{')) continue;
      const line = JSON.parse(value) as Line;
      this.pid = line.pid as number;
      if (line.msg === event) return line;
    }
  }
}

/** `npm run it`, with that script. */
function npmRun(t: ExecutionContext, script: string): Started {
  const folder = mkdtempSync(join(tmpdir(), 'keyval-npm-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, 'package.json'), JSON.stringify({ scripts: { it: script } }));
  return new Started(t, ['npm', '--prefix', folder, 'run', 'it']);
}

for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
  test.serial(`${signal} for npm: the node that it has started stops as after SIGTERM`, async (t) => {
    const npm = npmRun(t, `true && ${node}`);
    await npm.logged('serving');
    npm.child.kill(signal);
    t.is((await npm.logged('stopping'))?.reason, 'SIGTERM');
    t.truthy(await npm.logged('stopped'));
    t.is(await npm.logged('any'), null);
  });
}

test.serial('a node that a script of npm has left in the background lives on', async (t) => {
  const npm = npmRun(t, `${node} 2>&1 & read -r line </dev/null; sleep 1`);
  const ended = once(npm.child, 'exit');
  await npm.logged('serving');
  await ended;
  process.kill(npm.pid, 'SIGINT');
  t.is((await npm.logged('stopping'))?.reason, 'SIGINT', 'and nothing else has stopped it before');
});

test.serial('npm was ended before its node had begun: the node ends, too', async (t) => {
  const env = { npm_config_user_agent: 'npm/11', npm_lifecycle_script: "'keyval-node'" };
  const started = new Started(t, ['sh', '-c', `(exec sh -c 'sleep 1; exec "$@"' sh ${node}) & exit`], env);
  t.is(await started.logged('serving'), null);
});

test.serial('a hang-up stops a node like SIGTERM', async (t) => {
  const started = new Started(t, ['sh', '-c', `exec ${node}`]);
  await started.logged('serving');
  started.child.kill('SIGHUP');
  t.is((await started.logged('stopping'))?.reason, 'SIGHUP');
});

for (const [how, command] of [
  ['under nohup', ['bash', '-c', `nohup ${node}; exit`]],
  ['in a script that ignores hang-ups', ['sh', '-c', `trap '' HUP; ${node}; exit`]],
] as const) {
  test.serial(`${how} it does not`, async (t) => {
    const started = new Started(t, command);
    await started.logged('serving');
    process.kill(started.pid, 'SIGHUP');
    process.kill(started.pid, 'SIGINT');
    t.is((await started.logged('stopping'))?.reason, 'SIGINT');
  });
}
