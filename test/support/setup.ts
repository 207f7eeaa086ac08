// Vitest loads this file again before each test file. The modules that it imports run only once in each worker.
import './equal-bytes.js';
import { resetSelf } from './self.js';
import { watchTestFile } from './watchdog.js';

watchTestFile();
// Otherwise a file's constants would depend on the files before it.
resetSelf();
