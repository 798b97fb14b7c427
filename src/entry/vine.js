// The Node.js entry point of `keyval/vine`. It loads the build, or throws a helpful error if the build is missing.
// Bundlers resolve to the build directly.
import { createRequire } from 'node:module';
import { mustBeBuilt } from './built.js';

mustBeBuilt();
const require = createRequire(import.meta.url);

export const { KeyvalError, Vine } = require('../../.dist/vine.js');
export default Vine;

// The result of `require('keyval/vine')` can be both called as a function and destructured.
const callable = Object.assign(Vine, { KeyvalError, Vine, default: Vine });

export { callable as 'module.exports' };
