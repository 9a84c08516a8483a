//go:build !linux

package transport

import (
	"net"
	"time"
)

// tcpAcked always returns false, because TCP statistics are read only on Linux.
func tcpAcked(net.Conn, time.Duration) bool { return false }
