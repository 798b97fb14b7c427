/**
 * `npm run build`: updates .dist/ if the sources have changed. npm also runs this file as the `prepare` script before
 * packing.
 */
import { fileURLToPath } from 'node:url';
import { buildIfChanged } from './build/build.ts';

const { exitCode } = await buildIfChanged(fileURLToPath(new URL('..', import.meta.url)));
process.exitCode = exitCode;
