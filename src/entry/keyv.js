// The Node.js entry point of `keyval/keyv`.
// It loads the build, or throws a helpful error if the build is missing. Bundlers resolve to the build directly.
import { createRequire } from 'node:module';
import { mustBeBuilt } from './built.js';

mustBeBuilt();
const require = createRequire(import.meta.url);

export const { KeyvalStore } = require('../../.dist/adapters/keyv.js');
