// Package gcm implements AES-256-GCM (NIST SP 800-38D) with vector instructions, and falls back to the standard library on processors
// without them.
//
// The standard library processes one block per AES instruction. With VAES and VPCLMULQDQ, an instruction processes two (AMD Zen 3, Intel
// clients since Alder Lake), or four with AVX-512 (AMD since Zen 4, Intel servers since Ice Lake). Encryption is the largest cost of a
// frame, which justifies this implementation.
//
// The assembly covers what data messages need: 256-bit keys, 96-bit nonces, 128-bit tags and no additional data. Other calls go to the
// standard library, which is also the oracle of the tests. The running time depends only on lengths, not on keys or data.
//
// Before its first use, the assembly must seal and open known messages and refuse forged tags. If it fails, New falls back to the
// standard library, and Check returns the reason. A program that only imports the package does not pay for this check.
//
// On a processor without VAES, the tests build themselves again, with one 128-bit instruction for each lane in place of VAES and
// VPCLMULQDQ. The names of such subtests end in "emulated". The 512-bit code still needs AVX-512; without it, the tests print a note.
//
// An AEAD is safe for concurrent use. Only New, the check and the calls that go to the standard library allocate.
//
// Package session manages nonces, keys and cipher suites.
package gcm
