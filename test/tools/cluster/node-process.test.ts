/** The parent receives a child's last IPC message even if the 'exit' event arrives first. */
import { spawn } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import test from 'ava';
import { askProcess } from '../../../tools/child.ts';
import { NodeProcess } from '../../../tools/cluster/node-process.ts';
import { startWithExitFirst } from '../../helpers/exit-first.ts';

const entry = fileURLToPath(new URL('./fake-node.ts', import.meta.url));

test.serial(
  "NodeProcess reports why a node failed to start even if 'exit' fires before the node's error message arrives",
  async (t) => {
    const folder = mkdtempSync(join(tmpdir(), 'keyval-'));
    t.teardown(() => rmSync(folder, { recursive: true }));
    // The fake node exits before it listens.
    const address = '127.0.0.1:0';
    const env = { FAKE_NODE: `${address}=refuses` };
    const options = { entry, args: ['--listen', address], execArgv: [], logFile: join(folder, 'node.log'), env };
    const node = await startWithExitFirst(() => {
      const started = new NodeProcess(options);
      return { pid: started.child.pid, ended: started.ended };
    });
    t.deepEqual(await node.ended, { code: 2, signal: null, failure: { code: 'KV_USAGE', message: 'no such peer' } });
  },
);

/** Runs `program` in a child process, sends it a request and resolves with the reply. */
async function askProgram(program: string): Promise<unknown> {
  const { reply } = await startWithExitFirst(() => {
    const child = spawn(process.execPath, ['--eval', program], { stdio: ['ignore', 'ignore', 'inherit', 'ipc'] });
    return { pid: child.pid, reply: askProcess(child, 'question') };
  });
  return reply;
}

test.serial('a request to a child process resolves even if the child exits right after replying', async (t) => {
  t.is(await askProgram('process.send({ answer: 42 })'), 42);
});

test.serial('a request to a child process is rejected if the child exits without a reply', async (t) => {
  await t.throwsAsync(askProgram('process.exit()'), { message: /has ended without an answer/ });
});
