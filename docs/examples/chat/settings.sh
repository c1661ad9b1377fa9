# shellcheck shell=bash
# Access control as in the inbox: a token for the backend, and signed URLs for pages.
# shellcheck source=/dev/null
source inbox/settings.sh
