/** Tests when a node exits together with its parent process: under npm, shells and SIGHUP. */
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

/** A child process, and the log of the node that it starts directly or indirectly. */
class Started {
  readonly child: ChildProcess;
  readonly #lines: AsyncIterator<string>;
  /** The process ID of the node. */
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

  /** Returns the next log line with that event, or null once all writers have exited. */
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

/** Runs the script through `npm run`. */
function npmRun(t: ExecutionContext, script: string): Started {
  const folder = mkdtempSync(join(tmpdir(), 'keyval-npm-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, 'package.json'), JSON.stringify({ scripts: { it: script, inner: node } }));
  return new Started(t, ['npm', '--prefix', folder, 'run', 'it']);
}

for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
  test.serial(`a node started by npm shuts down gracefully when npm receives ${signal}`, async (t) => {
    const npm = npmRun(t, `true && ${node}`);
    await npm.logged('serving');
    npm.child.kill(signal);
    t.is((await npm.logged('stopping'))?.reason, 'SIGTERM');
    t.truthy(await npm.logged('stopped'));
    t.is(await npm.logged('any'), null);
  });
}

test.serial('a node started by a nested npm script shuts down when the outer npm receives SIGTERM', async (t) => {
  const npm = npmRun(t, 'npm run inner; exit');
  await npm.logged('serving');
  npm.child.kill('SIGTERM');
  t.truthy(await npm.logged('stopped'));
});

test.serial('a node that an npm script starts in the background keeps running after npm exits', async (t) => {
  const npm = npmRun(t, `${node} 2>&1 & read -r line </dev/null; sleep 1`);
  const ended = once(npm.child, 'exit');
  await npm.logged('serving');
  await ended;
  process.kill(npm.pid, 'SIGINT');
  t.is((await npm.logged('stopping'))?.reason, 'SIGINT', 'the node did not stop earlier');
});

test.serial('a node exits without serving if npm exited before the node started', async (t) => {
  const env = { npm_config_user_agent: 'npm/11', npm_lifecycle_script: "'keyval-node'" };
  const started = new Started(t, ['sh', '-c', `(exec sh -c 'sleep 1; exec "$@"' sh ${node}) & exit`], env);
  t.is(await started.logged('serving'), null);
});

test.serial('SIGHUP shuts a node down gracefully', async (t) => {
  const started = new Started(t, ['sh', '-c', `exec ${node}`]);
  await started.logged('serving');
  started.child.kill('SIGHUP');
  t.is((await started.logged('stopping'))?.reason, 'SIGHUP');
});

for (const [how, command] of [
  ['under nohup', ['bash', '-c', `nohup ${node}; exit`]],
  ['in a script that ignores SIGHUP', ['sh', '-c', `trap '' HUP; ${node}; exit`]],
] as const) {
  test.serial(`SIGHUP does not stop a node that runs ${how}`, async (t) => {
    const started = new Started(t, command);
    await started.logged('serving');
    process.kill(started.pid, 'SIGHUP');
    process.kill(started.pid, 'SIGINT');
    t.is((await started.logged('stopping'))?.reason, 'SIGINT');
  });
}
