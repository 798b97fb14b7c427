// `keyval/vine` in Node.js: the build, or what to do where there is none. Bundlers go to the build directly.
import { createRequire } from 'node:module';
import { mustBeBuilt } from './built.js';

mustBeBuilt();
const require = createRequire(import.meta.url);

export const { KeyvalError, Vine } = require('../../.dist/vine.js');
export default Vine;

// What `require` gives can be called, and taken apart.
const callable = Object.assign(Vine, { KeyvalError, Vine, default: Vine });

export { callable as 'module.exports' };
