package gcm

// expand makes the round keys of AES-256 (FIPS 197, 5.2).
//
//go:noescape
func expand(rounds *[15][blockLen]byte, key *[32]byte)

// encrypt encrypts one block.
//
//go:noescape
func encrypt(rounds *[15][blockLen]byte, dst, src *[blockLen]byte)

// multiply sets dst to a times b in the field of GHASH.
//
//go:noescape
func multiply(dst, a, b *[blockLen]byte)

// sealWide encrypts n bytes from src to dst, which may be the same, and makes
// the tag. It may write the tag where src ends.
//
//go:noescape
func sealWide(s *schedule, dst, src *byte, n int, nonce *[nonceLen]byte, tag *[tagLen]byte)

// openWide decrypts n bytes from src to dst, which may be the same, and computes the expected tag.
//
//go:noescape
func openWide(s *schedule, dst, src *byte, n int, nonce *[nonceLen]byte, tag *[tagLen]byte)

// sealNarrow is like sealWide with 256-bit vectors. It accesses the last whole block of src and dst, even if that starts before them.
//
//go:noescape
func sealNarrow(s *schedule, dst, src *byte, n int, nonce *[nonceLen]byte, tag *[tagLen]byte)

// openNarrow is like openWide with 256-bit vectors, and accesses memory like sealNarrow.
//
//go:noescape
func openNarrow(s *schedule, dst, src *byte, n int, nonce *[nonceLen]byte, tag *[tagLen]byte)

// features returns ECX of CPUID leaf 7, or 0.
func features() uint32
