import { visit } from '../../visit.js';

// Nitro imports these two functions automatically.
export default defineEventHandler(() => visit('nitro', useStorage('shared')));
