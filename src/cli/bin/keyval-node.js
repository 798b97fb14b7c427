#!/usr/bin/env node
// The `keyval-node` executable that npm installs.
import { launch } from './launch.js';

await launch('keyval-node');
