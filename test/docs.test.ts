/** Checks the README, the manual's index, and the completeness of the API reference. */
import test from 'ava';
import { Client } from '../src/client.ts';
import { manualPages, readText } from './helpers/manual.ts';

const INDEX = 'docs/README.md';
const API = 'docs/reference/api.md';
const userPages = manualPages().filter((page) => page.startsWith('docs/') && !page.startsWith('docs/internals/'));

test('the README has at most 150 lines, lists five pages, and links to the index and CONTRIBUTING.md', (t) => {
  const readme = readText('README.md');
  t.true(readme.split('\n').length <= 150);
  t.is(readme.match(/^\| \[.*\]\(docs\//gm)?.length, 5);
  for (const page of [INDEX, 'CONTRIBUTING.md']) t.true(readme.includes(`](${page})`), page);
});

test('the index links to every user page', (t) => {
  const index = readText(INDEX);
  t.true(userPages.includes(API));
  const missing = userPages.filter((page) => page !== INDEX && !index.includes(`](${page.slice('docs/'.length)})`));
  t.deepEqual(missing, []);
});

/** Returns the names in a module's export statements. Unlike an import of the module, this includes its types. */
function findDeclaredExports(path: string): string[] {
  const source = readText(path);
  const lists = source.match(/(?<=^export (?:type )?\{)[^}]*\}/gm) ?? [];
  const declared = source.match(/(?<=^export (?:\w+ )*(?:class|const|function|interface|type) )\w+/gm) ?? [];
  return [...lists.flatMap((list) => list.match(/\w+(?=\s*[,}])/g) ?? []), ...declared];
}

/** Returns the members of `Client` of which every documented overload is marked as internal. */
function findInternalMembers(): Set<string> {
  const documentedMember = /^ {2}\/\*\*((?:(?!\*\/).)*)\*\/\n {2}(?:async |get )?(\w+)/gms;
  const internal = new Set<string>();
  const published = new Set<string>();
  for (const [, comment = '', name = ''] of readText('src/client/client.ts').matchAll(documentedMember)) {
    (comment.includes('@internal') ? internal : published).add(name);
  }
  return new Set([...internal].filter((name) => !published.has(name)));
}

const manifest = JSON.parse(readText('package.json')) as { exports: Record<string, string | { default: string }> };

test('package.json has the entry points whose exports are compared with the API reference', (t) => {
  for (const subpath of ['.', './client', './testing']) t.is(typeof manifest.exports[subpath], 'object', subpath);
});

for (const [subpath, target] of Object.entries(manifest.exports)) {
  if (typeof target === 'string') continue;
  const specifier = `keyval${subpath.slice(1)}`;

  test(`the API reference names ${specifier} and every value and type that it exports`, async (t) => {
    const path = target.default.replace('./.dist/', 'src/').replace(/\.js$/, '.ts');
    const values = Object.keys(await import(`../${path}`)).filter((name) => name !== 'default');
    const declared = findDeclaredExports(path);
    t.true(declared.length > 0);
    const documented = new Set(readText(API).match(/(?<=`)[\w/-]+(?=[`(])/g));
    const missing = [specifier, ...values, ...declared].filter((name) => !documented.has(name));
    t.deepEqual(missing, []);
  });
}

test('the API reference lists exactly the public methods and getters of Client', (t) => {
  const internal = findInternalMembers();
  const inherited = Object.getPrototypeOf(Client.prototype);
  const members = Object.getOwnPropertyNames(Client.prototype).filter(
    (name) => !internal.has(name) && !(name in inherited),
  );
  const documented = new Set(readText(API).match(/(?<=`kv\.)\w+/g));
  t.deepEqual([...documented].sort(), members.sort());
});
