// Package signature finds the signatures of an image and says whose they are.
//
//	made by                 found                        signed is
//	cosign 2                tag sha256-<hex>.sig         a payload that names the digest, in each layer
//	cosign 2, experimental  referrer                     the same
//	cosign 3                referrer, a Sigstore bundle  an in-toto statement with cosign's predicate of signing
//	notation                referrer, JWS or COSE        digest, size and media type
//
// # What it promises
//
//	SIGNATURE-1  A signature counts only for the digest that was signed, wherever it is attached. An attestation is no signature.
//	SIGNATURE-2  It asks no network: no TUF, Rekor, timestamp authority, OCSP or CRL, and runs no plugin. All trust is in the Signer.
//	SIGNATURE-3  What could not be read is an error, or is to be judged again at once: never a signature that is absent or bad.
//	SIGNATURE-4  The work for an image is bounded. Of too many signatures the oldest and the newest are examined, so junk takes away none
//	    that was there before it, and signing again helps. A judgement says that some were left out.
//	SIGNATURE-5  A judgement says until when it holds. A panic of a library fails one signature for one signer.
//
// # What it does not promise
//
// That an authority has not revoked a certificate (SIGNATURE-2): revocations are rows of the ledger, which name keys and signatures as
// judgements do. Nor that the signer meant this repository: bundles name none, and the name in older payloads is ignored, as
// cosign ignores it.
package signature
