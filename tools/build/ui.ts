/** Bundles the dashboard (src/ui/) for the browser, together with the licences of the libraries that it contains. */
import { createHash } from 'node:crypto';
import { basename, extname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { gzipSync } from 'node:zlib';
import { type BuildOptions, build, buildSync, type OutputFile } from 'esbuild';
import type { UiFiles } from '../../src/io/http/ui-files.ts';
import { noticeOf } from './embedded-libraries.ts';

const ROOT = fileURLToPath(new URL('../..', import.meta.url));
const LIBRARIES = ['diff', 'preact', 'uplot'] as const;
const TYPES: Readonly<Record<string, string>> = {
  '.html': 'text/html; charset=utf-8',
  '.js': 'text/javascript; charset=utf-8',
  '.css': 'text/css; charset=utf-8',
  '.svg': 'image/svg+xml',
};

export function bundleUi(root: string): UiFiles {
  return toUiFiles(buildSync(optionsOf(root)).outputFiles);
}

/** Bundles the dashboard asynchronously, because a node that blocks would miss heartbeats and be declared dead. */
export async function bundleUiAsync(): Promise<UiFiles> {
  return toUiFiles((await build(optionsOf(ROOT))).outputFiles);
}

function optionsOf(root: string): BuildOptions & { write: false } {
  const licences = LIBRARIES.map((name) => `/*! ${noticeOf(name)}*/`);
  return {
    absWorkingDir: join(root, 'src/ui'),
    entryPoints: ['index.html', 'icon.svg', 'app.tsx', 'app.css'],
    loader: { '.html': 'copy', '.svg': 'copy' },
    outdir: 'bundle',
    write: false,
    bundle: true,
    minify: true,
    format: 'esm',
    target: 'es2024',
    footer: { js: licences.join('\n') },
    logLevel: 'silent',
  };
}

function toUiFiles(outputFiles: readonly OutputFile[]): UiFiles {
  return outputFiles.map(({ path, contents }) => ({
    name: basename(path),
    type: TYPES[extname(path)] as string,
    hash: createHash('sha256').update(contents).digest('base64url').slice(0, 22),
    gzip64: gzipSync(contents, { level: 9 }).toString('base64'),
  }));
}
