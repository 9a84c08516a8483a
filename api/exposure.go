package api

import (
	"errors"
	"net"
	"net/netip"

	"github.com/pontoon-registry/pontoon/meta/field"
)

// Exposure holds the settings that determine whether the registry may listen on an address. An address other than
// loopback requires TLS and authentication, unless the operator has disabled them explicitly.
type Exposure struct {
	// Addr is the host:port of the registry listener.
	Addr string
	// TLS is true if the listener uses TLS. TLSNone is true if the configuration contains `http.tls: none`.
	TLS, TLSNone bool
	// Login is true if requests must authenticate. LoginNone is true if the configuration contains `auth: none`.
	Login, LoginNone bool
}

// Check returns an error with one sentence for each decision that the operator has yet to make. It has no side effects.
func (e Exposure) Check() error {
	if Loopback(e.Addr) {
		return nil
	}
	var errs []error
	if !e.TLS && !e.TLSNone {
		errs = append(errs, field.Sentencef("http.addr",
			"%s can be reached from other machines, so passwords and layers would cross the network "+
				"unencrypted: set http.tls.certificate and http.tls.key, or set `http.tls: none` if a proxy in front of it terminates TLS",
			e.Addr))
	}
	if !e.Login && !e.LoginNone {
		errs = append(errs, field.Sentencef("http.addr", "%s can be reached from other machines, so anybody there could push and delete: "+
			"set `auth: local` or auth.htpasswd.path, or set `auth: none` if that is intended "+
			"(as variables: REGISTRY_AUTH_HTPASSWD_PATH=FILE, made with `htpasswd -Bc FILE USER`, or REGISTRY_AUTH=none)", e.Addr))
	}
	return errors.Join(errs...)
}

// Loopback reports whether a listener at addr (host:port) is reachable only from this machine. It returns false for an
// empty host and for host names other than localhost.
func Loopback(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return false
	}
	if host == "localhost" {
		return true
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.Unmap().IsLoopback()
}
