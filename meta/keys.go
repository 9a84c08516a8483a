package meta

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strings"
)

// Key grammar. A key is one range byte and its parts. A name is its bytes and
// 0x00 (no name holds one); a digest is its algorithm byte and raw bytes, so its
// length follows from its first byte; a number is 8 bytes (u64) or 4 (u32),
// big-endian. The numbers below are the format: append only (META-7). Each range has
// a line in restore_ranges.go, which says what a restore does with it.
//
//	byte  range             key after the range byte          value
//	0x01  system            -                                 System
//	0x02  clock             -                                 Clock
//	0x03  applied           -                                 Applied      outside the hash
//	0x04  witness           -                                 Witness      outside the hash
//	0x05  chain             -                                 Chain        outside the hash
//	0x06  chain note        u64 index                         Chain        outside the hash
//	0x07  defect            u64 index, u32 n                  Defect       outside the hash
//	0x08  node              name id                           Node
//	0x09  origin            name node                         OriginRow
//	0x0a  origin result     name node, name boot, u64 seq     Result, without its message
//	0x10  usage             name project                      Usage
//	0x11  repository        name repository                   Repository
//	0x12  manifest body     digest                            ManifestBody
//	0x13  manifest          name repository, digest           Manifest
//	0x14  tag               name repository, name tag         Tag
//	0x15  tagged            name repository, digest, name tag nothing: the tags of a digest, without a scan
//	0x16  reference         digest blob, name repository,
//	                        digest manifest                   nothing: who needs this blob
//	0x17  absent            as reference                      nothing: named by a sparse manifest, not live there; grants
//	                                                          nothing, becomes a reference when the blob arrives there
//	0x18  grace             digest blob, name repository      Grace
//	0x19  graced            name repository, digest blob      nothing: the grace rows of a repository
//	0x1a  blob              digest                            Blob
//	0x1b  object            name store, name key              Object
//	0x1c  child             name repository, digest child,
//	                        digest index                      nothing: which indexes name it
//	0x1d  referrer          name repository, digest subject,
//	                        name artifact type, digest        Referrer
//	0x1e  pulls             name repository, digest           Pulls
//	0x20  upload            name id                           Upload
//	0x21  event             u64 index, u32 n                  Event
//	0x22  lock              name lock                         Lock
//	0x23  collection        -                                 Collection
//	0x24  cycle             u64 index                         Cycle: the history
//	0x25  backup            name id                           Backup
//	0x26  departed          name repository, digest subject   Departed
//	0x27  restoring         -                                 nothing: a Restore has begun and not ended; opens nowhere
//	0x30  policy history    -                                 PolicyHistory
//	0x31  policy            u64 revision                      Policy
//	0x32  disabled          name subject                      Disabled
//	0x33  secret            name subject, name id             Secret
//	0x34  tombstone         name repository, name tag         Tombstone
//	0x35  cursor            name node or none, name follower  Cursor
//	0x36  trimmed           -                                 Cursor
//	0x37  audit retention   -                                 AuditRetention
//	0x38  account           name subject                      Account
//	0x39  job               name subject, name id             Secret
//	0x3a  trade             u64 expiry, SHA-256 of ID token   Trade
//	0x3b  person            name source, SHA-256 of id,
//	                        name subject                      nothing: the name that an account has
//	0x98  session           name subject, name id             Session
//	0x99  session expiry    u64 expiry, name subject, name id nothing: sessions in the order in which they end
//	0x3c  failed binds      SHA-256 of a directory entry's id FailedBinds
//	0x40  history           name life, name tag,
//	                        u64 ^index, u32 ^n                FormerValue; a life is repository@ and 16 hex digits
//	0x41  claim             name life, digest, key            nothing: the row of history or held index that keeps it
//	0x42  held              name life, digest                 HeldManifest
//	0x43  hold              digest blob, name life, digest    nothing: which held manifest needs this blob
//	0x44  attached          name life, digest subject, digest nothing: the held referrers of a subject
//	0x45  life              name life                         FormerLife
//	0x46  due               u64 deadline, key                 nothing: a chore
//	0x47  moved             name project, u64 index, key      nothing: values of moved tags to evict, oldest first
//	0x48  share             name project, digest blob         Share
//	0x49  meter             name project                      Meter
//	0x4a  quota             name project or *                 Quota
//	0x4b  pin               name repository, digest,
//	                        name pin, name subject            Pin
//	0x4c  retention         -                                 RetentionPolicy
//	0x4d  retention state   -                                 RetentionState
//	0x4e  run               u64 index                         Run
//	0x4f  doomed            name repository, digest           Cause: a manifest that is still to follow a removal
//	0x50  freeze            name first component, or **       Freezes
//	0x54  webhook           name webhook                      Webhook
//	0x55  set aside         name webhook, name id             SetAside
//	0x5c  acme              -                                 Acme
//	0x60  adopted store     name store                        AdoptedStore
//	0x61  served            name store, digest blob           nothing: its bytes are in that store, and not lost
//	0x62  unverified        name store, digest blob           nothing: served, and its digest was not computed yet
//	0x63  faulty            name store, digest blob           FaultyBlob
//	0x64  remote            name remote                       Remote
//	0x65  remote user       name remote, name user            nothing: a proxy or a mirror that needs it
//	0x68  proxy             name prefix, with its slash       Proxy
//	0x69  namespace         name registry                     ProxyNamespace
//	0x76  seen              name store, name repository,
//	                        name tag, or 0x00 and digest      SeenTag, or nothing for a manifest: as the last pass found it there
//	0x6e  mirror            name mirror                       Mirror
//	0x6f  setback           name mirror, name repository,
//	                        name reference                    Setback
//	0x80  verdict policy    -                                 VerdictPolicy
//	0x81  verdict           name repository, digest           Verdict
//	0x82  wanted            byte examination,
//	                        name repository, digest           Wanted
//	0x83  revocation        byte what, id                     Revocations
//	0x84  scanners          -                                 Scanners
//	0x85  report            digest, name scanner              Report
//	0x86  finding           digest, name scanner, byte
//	                        ^severity, byte class, name id,
//	                        name package, name version        Finding
//	0x87  sighting          name id                           Sighting
//	0x88  exemption         name first component, or **       Exemptions
//	0x89  attachments       name repository, digest,
//	                        name scanner                      AttachmentReport
//	0x90  recent            name repository, u64 ^wall time,
//	                        u64 ^revision, name tag           nothing: the tags of a repository, newest first
//	0x94  day               u64 day mod DaysKept,
//	                        name project or **                Day
const (
	rangeSystem       byte = 0x01
	rangeClock        byte = 0x02
	rangeApplied      byte = 0x03
	rangeWitness      byte = 0x04
	rangeChain        byte = 0x05
	rangeChainNote    byte = 0x06
	rangeDefect       byte = 0x07
	rangeNode         byte = 0x08
	rangeOrigin       byte = 0x09
	rangeOriginResult byte = 0x0a
	rangeUsage        byte = 0x10
	rangeRepository   byte = 0x11
	rangeManifestBody byte = 0x12
	rangeManifest     byte = 0x13
	rangeTag          byte = 0x14
	rangeTagged       byte = 0x15
	rangeReference    byte = 0x16
	rangeAbsent       byte = 0x17
	rangeGrace        byte = 0x18
	rangeGraced       byte = 0x19
	rangeBlob         byte = 0x1a
	rangeObject       byte = 0x1b
	rangeChild        byte = 0x1c
	rangeReferrer     byte = 0x1d
	rangePulls        byte = 0x1e
	rangeUpload       byte = 0x20
	rangeEvent        byte = 0x21
	rangeLock         byte = 0x22
	rangeCollection   byte = 0x23
	rangeCycle        byte = 0x24
	rangeBackup       byte = 0x25
	rangeDeparted     byte = 0x26
	rangeRestoring    byte = 0x27

	rangePolicyHistory byte = 0x30
	rangePolicy        byte = 0x31
	rangeDisabled      byte = 0x32
	rangeSecret        byte = 0x33
	rangeTombstone     byte = 0x34

	rangeCursor         byte = 0x35
	rangeTrimmed        byte = 0x36
	rangeAuditRetention byte = 0x37

	rangeAccount byte = 0x38
	rangeJob     byte = 0x39
	rangeTrade   byte = 0x3a
	rangePerson  byte = 0x3b

	rangeFailedBinds byte = 0x3c

	rangeSession       byte = 0x98
	rangeSessionExpiry byte = 0x99

	rangeHistory        byte = 0x40
	rangeClaim          byte = 0x41
	rangeHeld           byte = 0x42
	rangeHold           byte = 0x43
	rangeAttached       byte = 0x44
	rangeLife           byte = 0x45
	rangeDue            byte = 0x46
	rangeMoved          byte = 0x47
	rangeShare          byte = 0x48
	rangeMeter          byte = 0x49
	rangeQuota          byte = 0x4a
	rangePin            byte = 0x4b
	rangeRetention      byte = 0x4c
	rangeRetentionState byte = 0x4d
	rangeRun            byte = 0x4e
	rangeDoomed         byte = 0x4f
	rangeFreeze         byte = 0x50

	rangeWebhook  byte = 0x54
	rangeSetAside byte = 0x55

	rangeAcme byte = 0x5c

	rangeAdoptedStore byte = 0x60
	rangeServed       byte = 0x61
	rangeUnverified   byte = 0x62
	rangeFaulty       byte = 0x63

	rangeRemote     byte = 0x64
	rangeRemoteUser byte = 0x65
	rangeProxy      byte = 0x68
	rangeNamespace  byte = 0x69
	rangeMirror     byte = 0x6e
	rangeSetback    byte = 0x6f
	rangeSeen       byte = 0x76

	rangeVerdictPolicy byte = 0x80
	rangeVerdict       byte = 0x81
	rangeWanted        byte = 0x82
	rangeRevocation    byte = 0x83
	rangeScanners      byte = 0x84
	rangeReport        byte = 0x85
	rangeFinding       byte = 0x86
	rangeSighting      byte = 0x87
	rangeExemption     byte = 0x88
	rangeAttachments   byte = 0x89

	rangeRecent byte = 0x90
	rangeDay    byte = 0x94
)

// part is what a key is made of.
type part interface{ ~string | ~[]byte }

func addName[S part](k []byte, s S) []byte { return append(append(k, s...), 0) }

// The functions below append a key, or the prefix of keys, to k.

func oneRow(k []byte, r byte) []byte { return append(k, r) }

func nameKey(k []byte, r byte, name string) []byte { return addName(append(k, r), name) }

func digestKey(k []byte, r byte, d Digest) []byte { return append(append(k, r), d...) }

// inRepository is the key of what a repository holds by digest: a manifest, its
// pulls, a grace; also the prefix of tagged, child and referrer.
func inRepository(k []byte, r byte, repository string, d Digest) []byte {
	return append(nameKey(k, r, repository), d...)
}

// ofBlob is the key of a grace, and the prefix of references and absents.
func ofBlob(k []byte, r byte, d Digest, repository string) []byte {
	return addName(digestKey(k, r, d), repository)
}

func linkKey(k []byte, r byte, blob Digest, repository string, manifest Digest) []byte {
	return append(ofBlob(k, r, blob, repository), manifest...)
}

func tagKey(k []byte, repository, tag string) []byte {
	return addName(nameKey(k, rangeTag, repository), tag)
}

func taggedKey(k []byte, repository string, d Digest, tag string) []byte {
	return addName(inRepository(k, rangeTagged, repository, d), tag)
}

func childKey(k []byte, repository string, child, index Digest) []byte {
	return append(inRepository(k, rangeChild, repository, child), index...)
}

func referrerKey(k []byte, repository string, subject Digest, artifactType string, d Digest) []byte {
	return append(addName(inRepository(k, rangeReferrer, repository, subject), artifactType), d...)
}

func objectKey(k []byte, store, key string) []byte {
	return addName(nameKey(k, rangeObject, store), key)
}

func placeKey(k []byte, r byte, index uint64, n uint32) []byte {
	return binary.BigEndian.AppendUint32(indexKey(k, r, index), n)
}

func indexKey(k []byte, r byte, index uint64) []byte {
	return binary.BigEndian.AppendUint64(append(k, r), index)
}

func resultKey(k []byte, node, boot string, sequence uint64) []byte {
	return binary.BigEndian.AppendUint64(resultPrefix(k, node, boot), sequence)
}

func resultPrefix(k []byte, node, boot string) []byte {
	return addName(nameKey(k, rangeOriginResult, node), boot)
}

// beyond answers the first key after all that begin with prefix.
func beyond(prefix []byte) []byte {
	end := bytes.Clone(prefix)
	for i := len(end) - 1; i >= 0; i-- {
		end[i]++
		if end[i] != 0 {
			return end[:i+1]
		}
	}
	return nil
}

// next answers the first key after key itself.
func next(key []byte) []byte { return append(bytes.Clone(key), 0) }

// cutName splits a name off the rest of a key.
func cutName(k []byte) (name string, rest []byte) {
	if i := bytes.IndexByte(k, 0); i >= 0 {
		return string(k[:i]), k[i+1:]
	}
	return string(k), nil
}

// cutDigest splits a digest off the rest of a key.
func cutDigest(k []byte) (d Digest, rest []byte) {
	if len(k) == 0 {
		return "", nil
	}
	n := 1 + algorithmOf(k[0]).Size()
	if len(k) < n {
		return "", nil
	}
	return Digest(k[:n]), k[n:]
}

// cutPlace splits the place of an event or a defect off a key.
func cutPlace(k []byte) (index uint64, n uint32) {
	if len(k) != 12 {
		return 0, 0
	}
	return binary.BigEndian.Uint64(k), binary.BigEndian.Uint32(k[8:])
}

// outsideHash says whether a row is no part of what nodes must agree on (META-9).
func outsideHash(key string) bool { return key[0] >= rangeApplied && key[0] <= rangeDefect }

// hasNUL is what makes a name unfit for a key.
func hasNUL(s string) bool { return strings.IndexByte(s, 0) >= 0 }

// rangeName is what keys.go calls a range; what this release does not know is its number.
func rangeName(r byte) string {
	names := map[byte]string{
		rangeSystem: "system", rangeClock: "clock", rangeApplied: "applied", rangeWitness: "witness", rangeChain: "chain",
		rangeChainNote: "chain note", rangeDefect: "defect", rangeNode: "node", rangeOrigin: "origin", rangeOriginResult: "origin result",
		rangeUsage: "usage", rangeRepository: "repository", rangeManifestBody: "manifest body", rangeManifest: "manifest", rangeTag: "tag",
		rangeTagged: "tagged", rangeReference: "reference", rangeAbsent: "absent", rangeGrace: "grace", rangeGraced: "graced", rangeBlob: "blob",
		rangeObject: "object", rangeChild: "child", rangeReferrer: "referrer", rangePulls: "pulls", rangeUpload: "upload", rangeEvent: "event",
		rangeLock: "lock", rangeCollection: "collection", rangeCycle: "cycle", rangeBackup: "backup", rangeDeparted: "departed",
		rangePolicyHistory: "policy history", rangePolicy: "policy", rangeDisabled: "disabled", rangeSecret: "secret", rangeTombstone: "tombstone",
		rangeCursor: "cursor", rangeTrimmed: "trimmed", rangeAuditRetention: "audit retention", rangeFreeze: "freeze",
		rangeWebhook: "webhook", rangeSetAside: "set aside", rangeRemote: "remote", rangeRemoteUser: "remote user",
		rangeAdoptedStore: "adopted store", rangeServed: "served", rangeUnverified: "unverified", rangeFaulty: "faulty", rangeSeen: "seen",
		rangeHistory: "history", rangeClaim: "claim", rangeHeld: "held", rangeHold: "hold", rangeAttached: "attached",
		rangeLife: "life", rangeDue: "due", rangeMoved: "moved", rangeShare: "share", rangeMeter: "meter",
		rangeQuota: "quota", rangePin: "pin", rangeRetention: "retention", rangeRetentionState: "retention state", rangeRun: "run",
		rangeRecent: "recent",
		rangeDay:    "day",
		rangeMirror: "mirror", rangeSetback: "setback",
		rangeDoomed: "doomed", rangeProxy: "proxy", rangeNamespace: "namespace",
		rangeVerdictPolicy: "verdict policy", rangeVerdict: "verdict", rangeWanted: "wanted", rangeRevocation: "revocation",
		rangeScanners: "scanners", rangeReport: "report", rangeFinding: "finding", rangeSighting: "sighting", rangeExemption: "exemption",
		rangeAttachments: "attachments",
	}
	if name := names[r]; name != "" {
		return name
	}
	return fmt.Sprintf("range %#02x", r)
}
