import { execFile } from 'node:child_process';
import { promisify } from 'node:util';

export const EXPECTED_STAGES: Readonly<Record<string, string[]>> = {
  clientLibrary: [],
  nativeAndHttpClients: [],
  redisClient: ['gateway'],
  script: ['gateway', 'lua'],
};

/** Runs a program that imports the client's and the node's entry points, and returns what it has loaded at each stage. */
export async function loadingStages(cwd: string, entries: readonly string[]): Promise<unknown> {
  // Parts are recognized by their content, because the build renames files.
  const program = `const parts = new Set();
    process.getBuiltinModule('module').registerHooks({ load(url, context, next) {
      const loaded = next(url, context);
      const source = new TextDecoder().decode(Buffer.from(loaded.source ?? ''));
      if (url.includes('/src/redis/') || /Protocol error: |WRONGPASS/.test(source)) parts.add('gateway');
      if (url.includes('wasmoon') || source.includes('lua_pcall')) parts.add('lua');
      return loaded;
    } });
    const stages = {};
    const note = (stage) => { stages[stage] = [...parts].sort(); };
    await import(process.argv[1]);
    note('clientLibrary');
    const node = await (await import(process.argv[2])).startNode({ port: 0, data: 'none', logLevel: 'silent' });
    await node.ready();
    const client = await node.client();
    await client.put('a', '1');
    await client.close();
    await (await fetch('http://' + node.address + '/metrics')).text();
    note('nativeAndHttpClients');
    const socket = process.getBuiltinModule('net').connect(Number(node.address.split(':')[1]), '127.0.0.1');
    const call = (...args) => new Promise((resolve) => socket.once('data', resolve)
      .write(['*' + args.length, ...args.flatMap((text) => ['$' + text.length, text]), ''].join('\\r\\n')));
    await call('APPEND', 'a', '2');
    note('redisClient');
    if (String(await call('EVAL', 'return 7', '0')) === ':7\\r\\n') note('script');
    socket.destroy();
    await node.close();
    console.log(JSON.stringify(stages));`;
  const args = ['--input-type=module', '-e', program, ...entries];
  return JSON.parse((await promisify(execFile)(process.execPath, args, { cwd })).stdout);
}
