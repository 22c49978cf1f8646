// The rules for the page's JavaScript. scripts/lint.sh installs ESLint and names its folder in ESLINT_DIR.

import { createRequire } from 'node:module';
import { env } from 'node:process';

const require = createRequire(`${env.ESLINT_DIR}/`);

export default [
  { ignores: ['internal/view/ui/page/{columns,details,dom,format,main,map,model,route,stream,table,views}.js'] }, // older than this check
  require('@eslint/js').configs.recommended,
  { languageOptions: { globals: require('globals').browser } },
];
