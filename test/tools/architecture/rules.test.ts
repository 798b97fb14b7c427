/** Tests that every architecture rule can fail, using source trees with one violation each. */
// biome-ignore-all lint/suspicious/noTemplateCurlyInString: these strings are source text.
import test from 'ava';
import { rules } from '../../../tools/architecture/check.ts';
import { topLevelRule } from '../../../tools/architecture/form-rules.ts';
import { treeOf } from '../../../tools/architecture/source-tree.ts';

const comment = '// A file.\n';
const stubs = [
  'errors.ts',
  'index.ts',
  'base/ports.ts',
  'base/prng.ts',
  'keyspace/table.ts',
  'keyspace/messages.ts',
  'lock/table.ts',
  'raft/raft.ts',
  'protocol/opcode.ts',
  'node/node.ts',
  'node/snapshot.ts',
  'io/net/acceptor.ts',
  'io/net/tcp-transport.ts',
  'client/index.ts',
  'client/router.ts',
  'http/resp.ts',
  'testing/simulator.ts',
  'cli/keyval.ts',
];
const clean = Object.fromEntries(stubs.map((path) => [path, comment]));

/** Returns the violations that all rules find after these files are added to the clean tree. */
function judge(files: Readonly<Record<string, string>>): string[] {
  const tree = treeOf({ ...clean, ...files });
  return [...rules(['pino']).values()].flatMap((rule) => rule(tree)).map(({ where, what }) => `${where} ${what}`);
}

test('a valid source tree violates no architecture rule', (t) => {
  t.deepEqual(judge({}), []);
});

/** Each case has a file, a line in it, and part of the expected message. */
const violations: readonly [path: string, line: string, said: string][] = [
  ['base/prng.ts', `import { a } from '../errors.ts';`, 'base/ may not import errors.ts'],
  ['base/prng.ts', `import type { A } from '../keyspace/table.ts';`, 'base/ may not import keyspace/table.ts'],
  ['base/prng.ts', `import { a } from 'node:crypto';`, 'base/ may not import node:crypto'],
  ['errors.ts', `import { a } from './base/prng.ts';`, 'errors.ts may not import base/prng.ts'],
  ['lock/table.ts', `import { a } from '../keyspace/table.ts';`, 'lock/ may not import keyspace/table.ts'],
  ['lock/table.ts', `import type { A } from '../keyspace/messages.ts';`, 'lock/ may not import keyspace/messages.ts'],
  ['keyspace/table.ts', `import { a } from '../protocol/opcode.ts';`, 'keyspace/ may not import protocol/opcode.ts'],
  ['raft/raft.ts', `import { a } from '../node/node.ts';`, 'raft/ may not import node/node.ts'],
  ['raft/raft.ts', `import { a } from 'pino';`, 'raft/ may not use packages: pino'],
  ['protocol/opcode.ts', `import { A } from '../keyspace/messages.ts';`, '`import type` only'],
  [
    'protocol/opcode.ts',
    `import type { A } from '../keyspace/table.ts';`,
    'protocol/ may not import keyspace/table.ts',
  ],
  ['protocol/opcode.ts', `import { a } from 'node:fs';`, 'protocol/ may not import node:fs'],
  ['node/node.ts', `import { a } from '../io/net/acceptor.ts';`, 'node/ may not import io/net/acceptor.ts'],
  ['node/node.ts', `import type { A } from '../io/net/acceptor.ts';`, 'node/ may not import io/net/acceptor.ts'],
  ['node/node.ts', `import { a } from 'node:net';`, 'node/ may not import node:net'],
  ['node/node.ts', `import { a } from 'node:timers/promises';`, 'node/ may not import node:timers/promises'],
  ['node/node.ts', `import { a } from 'fs';`, 'write node:fs'],
  ['node/node.ts', `import { a } from 'lodash';`, 'lodash is not in the dependencies'],
  ['node/node.ts', `import { a } from '@scope/a/b';`, '@scope/a/b is not in the dependencies'],
  ['node/node.ts', `import { a } from './gone.ts';`, 'node/gone.ts, which does not exist'],
  ['io/net/acceptor.ts', `import { a } from '../../base/prng.ts';`, 'io/ may not import base/prng.ts'],
  ['io/net/acceptor.ts', `import { a } from '../../node/node.ts';`, 'io/ may not import node/node.ts'],
  [
    'io/net/tcp-transport.ts',
    `import { a } from './acceptor.ts';`,
    'io/net/tcp-transport.ts may not import io/net/acceptor.ts',
  ],
  [
    'client/router.ts',
    `import { a } from '../io/net/tcp-transport.ts';`,
    'client/ may not import io/net/tcp-transport.ts',
  ],
  [
    'client/index.ts',
    `import { a } from '../io/net/acceptor.ts';`,
    "the client's entry point would load io/net/acceptor.ts",
  ],
  ['client/index.ts', `import { a } from 'pino';`, "the client's entry point would load pino"],
  ['client/router.ts', `import { a } from '../keyspace/table.ts';`, 'client/ may not import keyspace/table.ts'],
  ['http/resp.ts', `import { a } from '../keyspace/table.ts';`, 'http/ may not import keyspace/table.ts'],
  ['testing/simulator.ts', `import { a } from '../lock/table.ts';`, 'testing/ may not import lock/table.ts'],
  ['testing/checkers/a.ts', `import { a } from '../../node/node.ts';`, 'testing/checkers/ may not import node/node.ts'],
  ['index.ts', `import { a } from './cli/keyval.ts';`, 'index.ts may not import cli/keyval.ts'],
  ['cli/keyval.ts', `import { a } from '../testing/simulator.ts';`, 'cli/ may not import testing/simulator.ts'],
  ['cli/keyval.ts', `import { a } from 'node:fs';`, 'cli/ may not import node:fs'],
  ['helpers/a.ts', '', 'is in no layer'],
  ['base/prng.ts', 'const a = Date.now();', 'base/ may not use Date'],
  ['keyspace/table.ts', 'const a = performance.now();', 'keyspace/ may not use performance'],
  ['lock/table.ts', 'const a = Math.random();', 'lock/ may not use Math.random'],
  ['lock/table.ts', 'const a = Math\n  .random();', 'lock/ may not use Math\n  .random'],
  ['replication/log.ts', 'setTimeout(() => {}, 1);', 'replication/ may not use setTimeout'],
  ['cluster/cluster-map.ts', 'queueMicrotask(() => {});', 'cluster/ may not use queueMicrotask'],
  ['raft/raft.ts', 'const a: Promise<void> | null = null;', 'raft/ may not use Promise'],
  ['keyspace/table.ts', 'const a = process.pid;', 'keyspace/ may not use process'],
  ['keyspace/table.ts', 'const a = `${process.pid}`;', 'keyspace/ may not use process'],
  ['keyspace/table.ts', 'const a = Math.exp(1);', 'keyspace/ may not use Math.exp'],
  ['keyspace/table.ts', 'const a = Math.pow(1, 2);', 'keyspace/ may not use Math.pow'],
  ['keyspace/table.ts', 'const a = Math.log(1);', 'keyspace/ may not use Math.log'],
  ['keyspace/table.ts', 'const a = Buffer.alloc(1);', 'keyspace/ may not use Buffer'],
  ['keyspace/table.ts', 'const a = globalThis;', 'keyspace/ may not use globalThis'],
  ['base/ports.ts', 'const a = Date.now();', 'base/ may not use Date'],
  ['node/node.ts', 'const a = Date.now();', 'node/ may not use Date'],
  ['client/router.ts', 'const a = Math.random();', 'client/ may not use Math.random'],
  ['node/node.ts', 'setInterval(() => {}, 1);', 'node/ may not use setInterval'],
  ['cli/keyval.ts', 'setTimeout(() => {}, 1);', 'cli/ may not use setTimeout'],
  ['client/router.ts', "const a = error.message.includes('behind');", 'only protocol/ may parse a message'],
  ['client/router.ts', "const a = message.replace(/^a/, '');", 'only protocol/ may parse a message'],
  ['cli/keyval.ts', "const a = (reason ?? '')\n  .split(';');", 'only protocol/ may parse a message'],
  ['cli/keyval.ts', 'const a = PATTERN.test(error.message);', 'only protocol/ may parse a message'],
  ['http/resp.ts', 'const a = node.obstacle?.endsWith(FULL);', 'only protocol/ may parse a message'],
  ['node/node.ts', 'const a = error.message === removalText();', 'only protocol/ may parse a message'],
];

for (const [path, line, said] of violations) {
  test(`the architecture rules reject this line in ${path}: ${line}`, (t) => {
    const found = judge({ [path]: `${comment}${line}\n` });
    t.true(
      found.some((violation) => violation.startsWith(`src/${path}:`) && violation.includes(said)),
      found.join('\n'),
    );
  });
}

/** Code that the rules must accept. */
const granted: readonly [path: string, line: string][] = [
  ['protocol/opcode.ts', "const a = error.message.includes('behind');"],
  ['client/router.ts', "const a = `${error.message}; retry`;\nconst b = typeof error.message === 'string';"],
  ['keyspace/table.ts', `import { a } from '../base/prng.ts';\nimport { b } from '../errors.ts';`],
  ['keyspace/table.ts', `// Date.now() and await\nconst a = 'process';\nconst b = entry.process + Math.sqrt(2);`],
  ['keyspace/table.ts', 'const updateDate = 1;\nconst asynchronous = 2;'],
  ['protocol/opcode.ts', `import type { A } from '../keyspace/messages.ts';`],
  [
    'node/node.ts',
    `import { a } from '../keyspace/table.ts';\nimport { b } from 'pino';\nimport c from 'node:crypto';`,
  ],
  ['io/net/acceptor.ts', `import { a } from 'node:net';\nsetTimeout(() => {}, Date.now());`],
  ['client/index.ts', `import { a } from '../io/net/tcp-transport.ts';\nimport { b } from './router.ts';`],
  ['cli/keyval.ts', `import { a } from '../index.ts';\nimport info from '../../package.json' with { type: 'json' };`],
  ['base/ports.ts', 'export interface A { a(): Promise<void> }'],
];

for (const [path, line] of granted) {
  test(`the architecture rules accept this code in ${path}: ${line}`, (t) => {
    t.deepEqual(judge({ [path]: `${comment}${line}\n` }), []);
  });
}

test("the architecture rules report a forbidden package that the client's entry point imports indirectly", (t) => {
  const found = judge({
    'client/index.ts': `${comment}import { a } from './router.ts';`,
    'client/router.ts': `${comment}import { a } from '../protocol/opcode.ts';`,
    'protocol/opcode.ts': `${comment}import { a } from 'pino';`,
  });
  t.true(found.includes("src/protocol/opcode.ts:2 the client's entry point would load pino"), found.join('\n'));
});

test('two folders that import each other are reported, even without a cycle between files', (t) => {
  const rooms = (kind: string): Record<string, string> => ({
    'node/locks/a.ts': `${comment}import { b } from '../partition/b.ts';\n`,
    'node/partition/b.ts': `${comment}export const b = 1;\n`,
    'node/partition/c.ts': `${comment}${kind} { d } from '../locks/d.ts';\n`,
    'node/locks/d.ts': `${comment}export const d = 1;\n`,
  });
  t.deepEqual(judge(rooms('import')), [
    'src/node/locks/a.ts:1 the folders node/locks/ and node/partition/ import each other',
    'src/node/partition/c.ts:1 the folders node/partition/ and node/locks/ import each other',
  ]);
  t.deepEqual(judge(rooms('import type')), []);
});

for (const [folder, filesMax] of Object.entries({ client: 20, node: 55 })) {
  test(`a cycle of type imports in the ${folder} is reported if it has more than ${filesMax} files`, (t) => {
    const ring = (length: number) =>
      Object.fromEntries(
        Array.from({ length }, (_, at) => [
          `${folder}/${at}.ts`,
          `${comment}import type { A } from './${(at + 1) % length}.ts';`,
        ]),
      );
    t.deepEqual(judge(ring(filesMax)), []);
    t.regex(
      judge(ring(filesMax + 1)).join('\n'),
      new RegExp(`^\\S+ ${filesMax + 1} files import each other: [^\\n]+$`),
    );
  });
}

test('an import cycle is reported unless one of its imports is type-only', (t) => {
  const circle = (kind: string): Record<string, string> => ({
    'lock/a.ts': `${comment}${kind} { b } from './b.ts';`,
    'lock/b.ts': `${comment}import { c } from './c.ts';`,
    'lock/c.ts': `${comment}import { a } from './a.ts';`,
  });
  t.deepEqual(judge(circle('import')), ['src/lock/a.ts:1 import cycle: lock/a.ts → lock/b.ts → lock/c.ts → lock/a.ts']);
  t.deepEqual(judge(circle('import type')), []);
});

test('a function literal that a gateway assigns to a property is reported, but a constant is not', (t) => {
  const lines = ['// A file.', 'a.b = (c): void => d;', 'a.#b = async () => d;', 'const e = () => d;', 'a.b = e;'];
  const problem = 'assigns a function literal to a property; declare it as a constant first';
  t.deepEqual(judge({ 'redis/a.ts': lines.join('\n') }), [
    `src/redis/a.ts:2 ${problem}`,
    `src/redis/a.ts:3 ${problem}`,
  ]);
});

test('a source file without a header comment is reported', (t) => {
  t.deepEqual(judge({ 'lock/a.ts': 'const a = 1;' }), ['src/lock/a.ts:1 does not start with a header comment']);
  t.deepEqual(judge({ 'cli/a.ts': '#!/usr/bin/env node\n/** A. */\n' }), []);
});

test('an old protocol version is reported outside cluster/', (t) => {
  const uses = [
    'link.version < 8',
    '(settings?.clusterVersion ?? 0) >= 5',
    '2 === peer.protocolVersion',
    'WATCH_VERSION = 5',
    '{ minVersion: 7 }',
  ];
  for (const use of uses) {
    const text = `${comment}const a = ${use};`;
    const found = judge({ 'lock/a.ts': text, 'cluster/a.ts': text });
    t.regex(found.join('\n'), /^src\/lock\/a.ts:2 uses an old protocol version[^\n]*$/, use);
  }
  const imports = {
    'node/a.ts': `${comment}import { A } from '../cluster/versions.ts';`,
    'cluster/versions.ts': comment,
  };
  t.regex(judge(imports).join(), /^src\/node\/a.ts:2 uses an old protocol version/);
  t.deepEqual(
    judge({ 'lock/a.ts': `${comment}const a = [link.version < 10, { minVersion: 10 }, map.version > 0];` }),
    [],
  );
});

test('unexpected entries in the top-level directory are reported', (t) => {
  const names = ['.git', '.cache', 'node_modules', 'src', 'package.json', 'notes.txt', 'dist'];
  t.deepEqual(
    topLevelRule(names).map(({ where }) => where),
    ['notes.txt', 'dist'],
  );
});
