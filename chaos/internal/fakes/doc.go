// Package fakes provides stand-ins for the external services that Pontoon calls: a webhook receiver, OIDC issuers and a
// scanner adapter.
package fakes
