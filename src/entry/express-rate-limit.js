// The Node.js entry point of `keyval/express-rate-limit`.
// It loads the build, or throws a helpful error if the build is missing. Bundlers resolve to the build directly.
import { createRequire } from 'node:module';
import { mustBeBuilt } from './built.js';

mustBeBuilt();
const require = createRequire(import.meta.url);

export const { KeyvalRateLimitStore } = require('../../.dist/adapters/express-rate-limit.js');
