#!/usr/bin/env node
// The `keyval` executable that npm installs.
import { launch } from './launch.js';

await launch('keyval');
