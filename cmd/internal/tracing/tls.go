package tracing

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"

	"github.com/pontoon-registry/pontoon/blobs/pemfile"
)

// tlsFromEnv returns the TLS configuration for the collector, or nil if its scheme is http. The SDK would continue
// without a file that it cannot use, and so trust the system's CAs instead of the configured CA.
func tlsFromEnv(getenv func(string) string, scheme string) (*tls.Config, error) {
	caVariable, caFile := exporterVariable(getenv, "CERTIFICATE")
	certVariable, certFile := exporterVariable(getenv, "CLIENT_CERTIFICATE")
	keyVariable, keyFile := exporterVariable(getenv, "CLIENT_KEY")
	switch {
	case scheme == "http" && caFile+certFile+keyFile == "":
		return nil, nil
	case scheme == "http":
		return nil, fmt.Errorf("the endpoint must begin with https:// if %s, %s or %s is set", caVariable, certVariable, keyVariable)
	case (certFile == "") != (keyFile == ""):
		return nil, fmt.Errorf("%s and %s: set both or neither", certVariable, keyVariable)
	}
	c := &tls.Config{MinVersion: tls.VersionTLS12}
	if caFile != "" {
		pem, err := os.ReadFile(caFile)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", caVariable, err)
		}
		c.RootCAs = x509.NewCertPool()
		if err := pemfile.AddTo(c.RootCAs, pem); err != nil {
			return nil, fmt.Errorf("%s: %s %w", caVariable, caFile, err)
		}
	}
	if certFile != "" {
		pair, err := pemfile.LoadKeyPair(certFile, keyFile)
		if err != nil {
			return nil, fmt.Errorf("%s and %s: %w", certVariable, keyVariable, err)
		}
		c.Certificates = []tls.Certificate{pair}
	}
	return c, nil
}
