// CRC32C in two versions; one is chosen when the program is loaded. The version with tables is for processors without
// the instructions.
#include "csupport.h"

#include <string.h>

#if defined(__x86_64__)
#include <nmmintrin.h>
#include <wmmintrin.h>
#define MOONRAFT_HAVE_SSE42 1
#else
#define MOONRAFT_HAVE_SSE42 0
#endif

#define POLYNOMIAL 0x82f63b78u

static uint32_t tables[8][256];
static int has_instruction;

// The instruction takes three cycles, but a new one can start in each. So long input is cut into three lanes, whose
// results are joined (Gopal and others, "Fast CRC Computation for iSCSI Polynomial Using CRC32 Instruction", 2011).
#define MIN_LANE_WORDS 4
#define MAX_LANE_WORDS 256

// Element n moves a CRC past n words of zeros: x^(64 n - 33) modulo the polynomial.
static uint32_t shifts[2 * MAX_LANE_WORDS + 1];

static uint32_t times_x(uint32_t value, int power) {
    while (power-- > 0) {
        value = (value >> 1) ^ ((value & 1) ? POLYNOMIAL : 0);
    }
    return value;
}

__attribute__((constructor)) static void prepare(void) {
    for (uint32_t i = 0; i < 256; i++) {
        tables[0][i] = times_x(i, 8);
    }
    for (int words = 1; words <= 2 * MAX_LANE_WORDS; words++) {
        shifts[words] = words == 1 ? 1 : times_x(shifts[words - 1], 64);
    }
    for (uint32_t i = 0; i < 256; i++) {
        for (int slice = 1; slice < 8; slice++) {
            uint32_t before = tables[slice - 1][i];
            tables[slice][i] = (before >> 8) ^ tables[0][before & 0xff];
        }
    }
#if MOONRAFT_HAVE_SSE42
    has_instruction = __builtin_cpu_supports("sse4.2") && __builtin_cpu_supports("pclmul");
#endif
}

static uint64_t load_little_endian(const uint8_t *p) {
    uint64_t word;
    memcpy(&word, p, sizeof word);
#if __BYTE_ORDER__ == __ORDER_BIG_ENDIAN__
    word = __builtin_bswap64(word);
#endif
    return word;
}

uint32_t moonraft_crc32c_software(uint32_t seed, const void *bytes, size_t length) {
    const uint8_t *p = bytes;
    uint32_t crc = ~seed;
    while (length >= 8) {
        uint64_t word = load_little_endian(p) ^ crc;
        crc = tables[7][word & 0xff] ^ tables[6][(word >> 8) & 0xff] ^
              tables[5][(word >> 16) & 0xff] ^ tables[4][(word >> 24) & 0xff] ^
              tables[3][(word >> 32) & 0xff] ^ tables[2][(word >> 40) & 0xff] ^
              tables[1][(word >> 48) & 0xff] ^ tables[0][word >> 56];
        p += 8;
        length -= 8;
    }
    while (length-- > 0) {
        crc = (crc >> 8) ^ tables[0][(crc ^ *p++) & 0xff];
    }
    return ~crc;
}

#if MOONRAFT_HAVE_SSE42
__attribute__((target("sse4.2,pclmul"))) static uint64_t shifted(uint64_t crc, size_t words) {
    __m128i product = _mm_clmulepi64_si128(_mm_cvtsi64_si128((int64_t)crc), _mm_cvtsi64_si128(shifts[words]), 0);
    return _mm_crc32_u64(0, (uint64_t)_mm_cvtsi128_si64(product));
}

__attribute__((target("sse4.2,pclmul"))) static uint32_t crc32c_sse42(
    uint32_t seed, const uint8_t *p, size_t length) {
    uint64_t crc = (uint32_t)~seed;
    while (length >= 3 * 8 * MIN_LANE_WORDS) {
        size_t words = length / 24 < MAX_LANE_WORDS ? length / 24 : MAX_LANE_WORDS;
        size_t lane = 8 * words;
        uint64_t second = 0, third = 0;
        for (size_t offset = 0; offset < lane; offset += 8) {
            crc = _mm_crc32_u64(crc, load_little_endian(p + offset));
            second = _mm_crc32_u64(second, load_little_endian(p + lane + offset));
            third = _mm_crc32_u64(third, load_little_endian(p + 2 * lane + offset));
        }
        crc = shifted(crc, 2 * words) ^ shifted(second, words) ^ third;
        p += 3 * lane;
        length -= 3 * lane;
    }
    while (length >= 8) {
        crc = _mm_crc32_u64(crc, load_little_endian(p));
        p += 8;
        length -= 8;
    }
    uint32_t rest = (uint32_t)crc;
    while (length-- > 0) {
        rest = _mm_crc32_u8(rest, *p++);
    }
    return ~rest;
}
#endif

uint32_t moonraft_crc32c(uint32_t seed, const void *bytes, size_t length) {
#if MOONRAFT_HAVE_SSE42
    if (has_instruction) {
        return crc32c_sse42(seed, bytes, length);
    }
#endif
    return moonraft_crc32c_software(seed, bytes, length);
}

uint32_t moonraft_crc32c_u64(uint32_t seed, uint64_t value) {
    uint8_t bytes[8];
    for (int i = 0; i < 8; i++) {
        bytes[i] = (uint8_t)(value >> (8 * i));
    }
    return moonraft_crc32c(seed, bytes, sizeof bytes);
}
