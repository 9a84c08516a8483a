// Package signature finds the signatures of an image and verifies them against trusted signers. In exported names,
// "judge" means verify, and a judgement is the result for one signature.
//
//	tool                    location                     signed content
//	cosign 2                tag sha256-<hex>.sig         in each layer, a payload that names the digest
//	cosign 2, experimental  referrer                     the same
//	cosign 3                referrer, a Sigstore bundle  an in-toto statement with cosign's signing predicate
//	notation                referrer, JWS or COSE        digest, size and media type
//
// # Guarantees
//
//   - SIGNATURE-1: a signature is valid only for the digest that was signed, wherever it is attached. An attestation is
//     not a signature.
//   - SIGNATURE-2: verification is offline. It uses no TUF, Rekor, timestamp authority, OCSP, CRL or plugin. All trust
//     comes from the Signer.
//   - SIGNATURE-3: a signature that could not be read causes an error or a result that expires immediately. It is never
//     treated as absent or invalid.
//   - SIGNATURE-4: the work for one image is limited. If there are too many signatures, the oldest and the newest are
//     verified, so junk cannot displace an earlier signature and signing again always helps. The result says that some
//     were skipped.
//   - SIGNATURE-5: each result says until when it is valid. A panic in a library fails only one signature for one signer.
//
// # Non-guarantees
//
//   - Revocation by a certificate authority is not checked (SIGNATURE-2). Pontoon stores its own revocations in the
//     metadata, using the key and signature IDs from the results.
//   - A signature is not tied to a repository. Bundles name none, and the name in older payloads is ignored, as it is by
//     cosign.
package signature
