// Package peerregistry runs third-party registries (distribution and zot) as sources, targets and upstreams of imports,
// mirrors and proxies. It counts their traffic and can stall their responses.
package peerregistry
