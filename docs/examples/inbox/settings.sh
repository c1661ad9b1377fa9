# shellcheck shell=bash
# The server of this example wants credentials: a token for the backend, and signed URLs for pages.
export URSULA_AUTH=tokens URSULA_AUTH_TOKENS=$URSULA_DATA/tokens.toml URSULA_URL_KEY=$URSULA_DATA/url.key
URL_SECRET=$(node -p 'crypto.randomUUID()')
echo "$URL_SECRET" >"$URSULA_URL_KEY"
BACKEND_TOKEN=$("${URSULA:-../../bin/ursula}" token new --file "$URSULA_AUTH_TOKENS" --subject backend)
export URL_SECRET BACKEND_TOKEN
