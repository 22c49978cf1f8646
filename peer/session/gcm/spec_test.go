package gcm

import (
	"bytes"
	"encoding/hex"
	"testing"
)

// specCases are the test cases of the GCM specification (McGrew and Viega, appendix B) with keys of 256 bits and nonces of 96:
// 13 to 16. Cases 17 and 18 have other nonces, which cipher.AEADs of this package do not take.
var specCases = []struct{ name, key, nonce, plain, additional, sealed string }{
	{
		name: "13", key: "0000000000000000000000000000000000000000000000000000000000000000", nonce: "000000000000000000000000",
		sealed: "530f8afbc74536b9a963b4f1c4cb738b",
	},
	{
		name: "14", key: "0000000000000000000000000000000000000000000000000000000000000000", nonce: "000000000000000000000000",
		plain:  "00000000000000000000000000000000",
		sealed: "cea7403d4d606b6e074ec5d3baf39d18d0d1c8a799996bf0265b98b5d48ab919",
	},
	{
		name: "15", key: "feffe9928665731c6d6a8f9467308308feffe9928665731c6d6a8f9467308308", nonce: "cafebabefacedbaddecaf888",
		plain: "d9313225f88406e5a55909c5aff5269a86a7a9531534f7da2e4c303d8a318a72" +
			"1c3c0c95956809532fcf0e2449a6b525b16aedf5aa0de657ba637b391aafd255",
		sealed: "522dc1f099567d07f47f37a32a84427d643a8cdcbfe5c0c97598a2bd2555d1aa" +
			"8cb08e48590dbb3da7b08b1056828838c5f61e6393ba7a0abcc9f662898015ad" + "b094dac5d93471bdec1a502270e3cc6c",
	},
	{
		name: "16", key: "feffe9928665731c6d6a8f9467308308feffe9928665731c6d6a8f9467308308", nonce: "cafebabefacedbaddecaf888",
		plain: "d9313225f88406e5a55909c5aff5269a86a7a9531534f7da2e4c303d8a318a72" +
			"1c3c0c95956809532fcf0e2449a6b525b16aedf5aa0de657ba637b39",
		additional: "feedfacedeadbeeffeedfacedeadbeefabaddad2",
		sealed: "522dc1f099567d07f47f37a32a84427d643a8cdcbfe5c0c97598a2bd2555d1aa" +
			"8cb08e48590dbb3da7b08b1056828838c5f61e6393ba7a0abcc9f662" + "76fc6ece0f4e1768cddf8853bb2d551b",
	},
}

func TestSpecification(t *testing.T) {
	eachOf(t, ways(), func(t *testing.T, both maker) {
		for _, c := range specCases {
			read := func(text string) []byte {
				b, err := hex.DecodeString(text)
				if err != nil {
					t.Fatal(err)
				}
				return b
			}
			ours, _ := both([32]byte(read(c.key)))
			got := ours.Seal(nil, read(c.nonce), read(c.plain), read(c.additional))
			if !bytes.Equal(got, read(c.sealed)) {
				t.Errorf("case %s seals to %x", c.name, got)
			}
			if plain, err := ours.Open(nil, read(c.nonce), read(c.sealed), read(c.additional)); err != nil || !bytes.Equal(plain, read(c.plain)) {
				t.Errorf("case %s opens to %x, %v", c.name, plain, err)
			}
		}
	})
}
