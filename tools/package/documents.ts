/** Adds the files under /usr/share to the Debian package: documentation, licences, man pages and shell completion. */
import { execFileSync } from 'node:child_process';
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { allNotices } from '../build/embedded-libraries.ts';
import { manifestOf, PROGRAM_DIRECTORY } from './program.ts';
import type { Tree } from './tree.ts';

const DOCUMENTS = 'usr/share/doc/keyval';

const summaries = {
  keyval: 'read and write keys, take locks, look into a cluster',
  'keyval-node': 'run one node of a keyval cluster',
};

export interface Release {
  /** The version, including the Debian revision. */
  readonly version: string;
  readonly maintainer: string;
}

/**
 * Adds the documentation to the package. Call this after `addProgram`, because it runs the packaged commands to get
 * their help text and shell completion scripts.
 */
export function addDocuments(tree: Tree, root: string, release: Release): void {
  const read = (path: string): string => readFileSync(join(root, path), 'utf8');
  const compress = (path: string, text: string): void => tree.write(`${path}.gz`, gzipSync(text, { level: 9 }));
  const nodeVersion = manifestOf(join(root, 'node_modules/node')).version;

  // README.md links to CONTRIBUTING.md, LICENSE and ARCHITECTURE.md, so the package installs them next to it.
  for (const path of ['README.md', 'CONTRIBUTING.md', 'LICENSE', 'src/ARCHITECTURE.md']) {
    tree.write(`${DOCUMENTS}/${path}`, read(path));
  }
  for (const path of ['docs', 'examples']) tree.copyDirectory(join(root, path), `${DOCUMENTS}/${path}`);
  tree.write(`${DOCUMENTS}/copyright`, copyright(read('LICENSE')));
  compress(`${DOCUMENTS}/copyright.Node.js`, nodeLicence(root, nodeVersion));
  compress(`${DOCUMENTS}/changelog`, read('CHANGELOG.md'));
  compress(`${DOCUMENTS}/changelog.Debian`, changelog(release, nodeVersion));

  const completion = output(tree, 'keyval', 'completion', 'bash');
  for (const [command, summary] of Object.entries(summaries)) {
    compress(`usr/share/man/man1/${command}.1`, manualPage(command, summary, output(tree, command, '--help')));
    tree.write(`usr/share/bash-completion/completions/${command}`, completion);
  }
}

function output(tree: Tree, command: string, ...args: readonly string[]): string {
  const entry = join(tree.root, PROGRAM_DIRECTORY, `.dist/cli/${command}.js`);
  return execFileSync(process.execPath, [entry, ...args], { encoding: 'utf8', env: {} });
}

/**
 * Returns the licence of Node.js, or a link to it. `npm ci` installs the text, but a later `npm install` deletes it.
 */
function nodeLicence(root: string, version: string): string {
  const [file] = globSync('node_modules/node/node_modules/node-linux-*/LICENSE', { cwd: root });
  if (file !== undefined) return readFileSync(join(root, file), 'utf8');
  console.error('The licence of Node.js is not installed, so the package links to it. Run npm ci to include its text.');
  return `https://github.com/nodejs/node/blob/v${version}/LICENSE\n`;
}

function copyright(licence: string): string {
  return `${licence}
/${PROGRAM_DIRECTORY}/node is Node.js; its terms are in copyright.Node.js.gz.
Each library in /${PROGRAM_DIRECTORY}/node_modules has its terms in its directory.
The program also contains copies of the following libraries.

${allNotices()}
`;
}

function changelog({ version, maintainer }: Release, nodeVersion: string): string {
  return `keyval (${version}) unstable; urgency=medium

  * Built with Node.js ${nodeVersion}. The changes are in changelog.gz.

 -- ${maintainer}  ${new Date().toUTCString().replace('GMT', '+0000')}
`;
}

function manualPage(command: string, summary: string, help: string): string {
  return `.TH ${command.toUpperCase()} 1
.SH NAME
${command} \\- ${summary}
.SH DESCRIPTION
.nf
${help.trimEnd().replaceAll('\\', '\\e').replaceAll('-', '\\-').replaceAll(/^/gm, '\\&')}
.fi
.SH SEE ALSO
/${DOCUMENTS}/README.md
`;
}
