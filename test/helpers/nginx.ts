/** Runs nginx on loopback with examples/nginx.conf. Tests that use it are declared with `needs('nginx')`. */

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { reservePort } from '../../tools/reserve-port.ts';
import { until } from '../../tools/until.ts';

export interface NginxOptions {
  /** The addresses of the nodes. */
  readonly upstreams: readonly string[];
  /** The paths of the proxy's certificate and key. Without them, the proxy serves plain HTTP. */
  readonly tls?: { readonly cert: string; readonly key: string };
  /** Further changes to the example. Each pattern must match. */
  readonly edits?: readonly Edit[];
}

export interface Nginx {
  readonly address: string;
  /** Sends the signal that `nginx -s reload` sends. */
  reload(): void;
}

type Edit = readonly [pattern: string | RegExp, replacement: string];

const TEMP_PATHS = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'];

/** Resolves when nginx listens. It is stopped when the test ends. */
export async function startNginx(
  t: { teardown(stop: () => Promise<void>): void },
  options: NginxOptions,
): Promise<Nginx> {
  const folder = mkdtempSync(join(tmpdir(), 'keyval-nginx-'));
  chmodSync(folder, 0o755);
  const address = `127.0.0.1:${await reservePort()}`;
  const [file, log, pid] = [join(folder, 'nginx.conf'), join(folder, 'error.log'), join(folder, 'pid')];
  writeFileSync(file, configuration(folder, address, options));
  const child = spawn('nginx', ['-e', log, '-c', file, '-g', `daemon off; pid ${pid};`], {
    env: { PATH: `${process.env.PATH}:/usr/sbin` },
    stdio: 'ignore',
  });
  const exited = once(child, 'exit');
  t.teardown(async () => {
    child.kill();
    await exited;
    rmSync(folder, { recursive: true });
  });
  // nginx writes the pid file after it has opened its listening sockets.
  await until(() => existsSync(pid) || child.exitCode !== null);
  assert.equal(child.exitCode, null, readFileSync(log, 'utf8'));
  return { address, reload: () => void child.kill('SIGHUP') };
}

function configuration(folder: string, address: string, { upstreams, tls, edits = [] }: NginxOptions): string {
  const tempPaths = TEMP_PATHS.map((name) => `${name}_temp_path ${join(folder, name)};`).join(' ');
  const all: Edit[] = [
    [/^http \{/m, `http { access_log off; ${tempPaths}`],
    // Each list of the three example addresses is replaced, and keeps its parameters.
    [/server 10\.0\.0\.1:6234(.*);\n.*\n.*/g, upstreams.map((upstream) => `server ${upstream}$1;`).join('\n')],
    ['listen 443 ssl;', `listen ${address}${tls ? ' ssl' : ''};`],
    [/ssl_certificate .*/, tls ? `ssl_certificate ${tls.cert};` : ''],
    [/ssl_certificate_key .*/, tls ? `ssl_certificate_key ${tls.key};` : ''],
    ...edits,
  ];
  let text = readFileSync(new URL('../../examples/nginx.conf', import.meta.url), 'utf8');
  for (const [pattern, replacement] of all) {
    const edited = text.replace(pattern, replacement);
    assert.notEqual(edited, text, `examples/nginx.conf does not contain ${pattern}`);
    text = edited;
  }
  return text;
}
