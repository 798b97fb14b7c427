/**
 * Reads the package version from package.json. The build replaces this lookup with a constant (tools/build/embed.ts).
 */
import { createRequire } from 'node:module';

const require = createRequire(import.meta.url);
const manifest = require('../package.json') as { version: string };

/** The version of the keyval package. */
export const version: string = manifest.version;
