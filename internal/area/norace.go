//go:build !race

package area

const raceDetector = false
