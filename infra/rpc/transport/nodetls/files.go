package nodetls

import "ursula/infra/credentials/certificate"

// load returns an error that names the file if one is not complete.
func (f Files) load() (*bundle, error) {
	pair, chain, err := certificate.Pair(f.Cert, f.Key)
	if err != nil {
		return nil, err
	}
	authorities, err := certificate.List(f.CA)
	if err != nil {
		return nil, err
	}
	return newBundle(f, pair, chain, authorities), nil
}
