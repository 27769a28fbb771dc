// Runs before each test file.
import { failOnWarnings } from './warnings.js'

failOnWarnings()
