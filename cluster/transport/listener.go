package transport

import (
	"errors"
	"net"
	"slices"
	"syscall"
)

// resilientListener marks transient accept(2) errors, such as a lack of memory or an unreachable network, as temporary,
// so that the server keeps running. Errors for a lack of file descriptors are already temporary.
type resilientListener struct{ net.Listener }

// isTransientAcceptError reports whether err concerns one connection rather than the listener.
func isTransientAcceptError(err error) bool {
	return slices.ContainsFunc([]error{
		syscall.ENOBUFS, syscall.ENOMEM, syscall.EPERM, syscall.EPROTO, syscall.ENOPROTOOPT, syscall.EOPNOTSUPP,
		syscall.ENETDOWN, syscall.ENETUNREACH, syscall.EHOSTDOWN, syscall.EHOSTUNREACH,
	}, func(target error) bool { return errors.Is(err, target) })
}

// temporaryError makes the gRPC server retry Accept after a short delay.
type temporaryError struct{ error }

func (temporaryError) Temporary() bool { return true }

func (e temporaryError) Unwrap() error { return e.error }

// Accept implements net.Listener.
func (l resilientListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil && isTransientAcceptError(err) {
		return nil, temporaryError{err}
	}
	return c, err
}
