/**
 * Tests `keyval completion`. The bash script is executed; the scripts for the other shells are
 * checked for syntax and completeness.
 */
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test from 'ava';
import { loadCommands } from '../../src/cli/command-list.ts';
import { scriptFor } from '../../src/cli/commands/completion.ts';
import { nodeCommandOptions } from '../../src/cli/node/node-option-table.ts';
import { program } from '../../src/cli/program.ts';
import { sharedOptions } from '../../src/cli/shared/client-configuration.ts';
import type { Command } from '../../src/cli/shared/command.ts';
import { flag, valueOption } from '../../src/cli/shared/command-line.ts';
import { KeyvalError } from '../../src/index.ts';
import { needs } from '../helpers/needs.ts';

const run = promisify(execFile);

/** A synthetic command that uses every kind of operand and option. */
const everything: Command = {
  name: 'everything',
  operands: ['KEY', 'FILE', 'FORM'],
  choices: { FORM: ['round', 'square'] },
  summary: "it's [all]: \\ and $more",
  options: {
    loud: flag('a flag'),
    colour: valueOption('one of two', 'red', ['red', 'green']),
    'note-file': valueOption('x'),
  },
  examples: [],
  run: () => Promise.resolve(0),
};
const commands = await loadCommands();
const script = scriptFor('bash', [...commands, everything]);

/**
 * Returns the completions that bash offers for the last word of each case, in a folder that
 * contains `notes.txt` and `node.json`.
 */
async function offered(cases: readonly (readonly string[])[]): Promise<string[][]> {
  const folder = mkdtempSync(join(tmpdir(), 'keyval-'));
  try {
    for (const name of ['notes.txt', 'node.json']) writeFileSync(join(folder, name), '');
    writeFileSync(join(folder, '.script'), script);
    const asked = cases.map(([name = '', ...words]) => {
      const list = [name, ...words].map((word) => `'${word}'`).join(' ');
      const complete = `_${name.replaceAll('-', '_')}_complete`;
      return `COMP_WORDS=(${list}); COMP_CWORD=${words.length}; ${complete}; echo "\${COMPREPLY[*]}"`;
    });
    // When a daemon starts bash with a pipe, bash assumes a remote shell and reads the user's rc
    // files.
    const args = ['--norc', '--noprofile', '-uc', ['. ./.script', ...asked].join('\n')];
    const { stdout, stderr } = await run('bash', args, { cwd: folder });
    if (stderr !== '') throw new Error(stderr);
    return stdout
      .split('\n')
      .slice(0, -1)
      .map((line) => line.split(' ').filter((word) => word !== ''));
  } finally {
    rmSync(folder, { recursive: true });
  }
}

const names = [...commands, everything].map(({ name }) => name);
const shared = [...Object.keys(sharedOptions), 'help', 'version'].map((name) => `--${name}`);
const own = Object.keys(commands.find(({ name }) => name === 'put')?.options ?? {}).map((name) => `--${name}`);
const ofNode = [...Object.keys(nodeCommandOptions), 'help', 'version'].map((name) => `--${name}`);

const bashCases: readonly (readonly [string, readonly string[]])[] = [
  ['keyval ', names],
  ['keyval ge', ['get']],
  ['keyval --', shared],
  ['keyval put --', [...shared, ...own]],
  ['keyval put --if-', ['--if-absent', '--if-revision']],
  ['keyval get --output ', ['table', 'json', 'ndjson']],
  ['keyval get --output js', ['json']],
  ['keyval get --output = nd', ['ndjson']],
  ['keyval get --output =', ['table', 'json', 'ndjson']],
  ['keyval get --output = json --ra', ['--raw']],
  ['keyval --cluster get --output json pi', ['ping']],
  ['keyval get ', []],
  ['keyval get --timeout ', []],
  ['keyval get --secret-file no', ['notes.txt', 'node.json']],
  ['keyval get --config = not', ['notes.txt']],
  ['keyval get -- --', []],
  ['keyval lock k -- ls not', ['notes.txt']],
  ['keyval completion ', ['bash', 'zsh', 'fish']],
  ['keyval completion bash ', []],
  [
    'keyval cluster ',
    ['status', 'members', 'partitions', 'transfer', 'settings', 'remove', 'replace', 'load', 'recover'],
  ],
  ['keyval cluster transfer --al', ['--all-from']],
  ['keyval everything --colour ', ['red', 'green']],
  ['keyval everything --lo', ['--loud']],
  ['keyval everything k no', ['notes.txt', 'node.json']],
  ['keyval everything --colour red k - s', ['square']],
  ['keyval unknown --', shared],
  ['keyval-node --', ofNode],
  ['keyval-node --log-level ', ['silent', 'fatal', 'error', 'warn', 'info', 'debug']],
  ['keyval-node --config node', ['node.json']],
  ['keyval-node --on-loss ', ['stop', 'empty', 'load']],
  ['keyval-node --data no', ['notes.txt', 'node.json']],
  ['keyval-node --peers ', []],
  ['keyval-node --insecure --pa', ['--partitions']],
  ['keyval-node ', []],
];

needs('bash')(
  'bash completion offers commands, options, values or file names, depending on the cursor position',
  async (t) => {
    const found = await offered(bashCases.map(([line]) => line.split(' ')));
    for (const [index, [line, expected]] of bashCases.entries()) {
      t.deepEqual(found[index]?.sort(), [...expected].sort(), line);
    }
  },
);

needs('bash')('bash completes executable names after `keyval lock KEY --`', async (t) => {
  const [found = []] = await offered([['keyval', 'lock', 'k', '--', 'ech']]);
  t.true(found.includes('echo'));
});

for (const [shell, check] of [
  ['bash', ['-n']],
  ['zsh', ['-n']],
  ['fish', ['--no-execute']],
] as const) {
  const all = scriptFor(shell, [...commands, everything]);
  test(`the ${shell} completion script contains every command and option`, (t) => {
    for (const name of names) t.regex(all, new RegExp(`\\b${name}\\b`), name);
    const options = [...commands, everything].flatMap((command) => Object.keys(command.options));
    for (const name of [...options, ...Object.keys(sharedOptions), ...Object.keys(nodeCommandOptions)])
      t.regex(all, new RegExp(`${shell === 'fish' ? '-l ' : '--'}${name}\\b`), name);
  });

  needs(shell)(`the completion script passes the syntax check of ${shell}`, async (t) => {
    const folder = mkdtempSync(join(tmpdir(), 'keyval-'));
    t.teardown(() => rmSync(folder, { recursive: true }));
    writeFileSync(join(folder, 'script'), all);
    const { stdout, stderr } = await run(shell, [...check, join(folder, 'script')]);
    t.deepEqual([stdout, stderr], ['', '']);
  });
}

/**
 * Single quotes are balanced if each line has an even number of them, not counting escaped ones.
 */
for (const [shell, escapes] of [
  ['zsh', /'\\''/g],
  ['fish', /\\./g],
] as const) {
  test(`the ${shell} completion script has balanced quotes on every line`, (t) => {
    for (const line of scriptFor(shell, [...commands, everything]).split('\n'))
      t.is((line.replaceAll(escapes, '').match(/'/g) ?? []).length % 2, 0, line);
  });
}

test('the zsh completion script escapes characters that are special to _arguments', (t) => {
  t.true(scriptFor('zsh', [everything]).includes("'everything:it'\\''s \\[all\\]\\: \\\\ and $more'"));
});

test('completion rejects an unknown shell with KV_USAGE', async (t) => {
  for (const [shell, message] of [
    ['bsh', "SHELL must be one of bash, zsh, fish, got 'bsh'; did you mean bash?"],
    ['powershell', "SHELL must be one of bash, zsh, fish, got 'powershell'"],
  ] as const)
    await t.throwsAsync(program(['completion', shell]), { instanceOf: KeyvalError, code: 'KV_USAGE', message });
});

needs('bash')('bash completes the input formats of import', async (t) => {
  t.deepEqual(await offered([['keyval', 'import', '--format', 'c']]), [['consul', 'csv']]);
});
