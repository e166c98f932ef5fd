// Names and texts of result codes. These calls work whatever else has failed.
#include "driver.h"

struct ErrorWords {
    const char *name, *text;
};

static ErrorWords words_of(Result result) {
#define ERROR_CASE(name, code, text) case code: return {"CUDA_ERROR_" #name, text};
    switch (result) {
        EACH_ERROR(ERROR_CASE)
        case SUCCESS: return {"CUDA_SUCCESS", "no error"};
        default: return {nullptr, nullptr};
    }
}

static Result give_words(const char* function, const char** out, const char* words) {
    TRY(fault_of(function));
    TRY(give(out, words));
    return words ? SUCCESS : INVALID_VALUE;
}

API cuGetErrorName(Result result, const char** name) { return give_words(__func__, name, words_of(result).name); }
API cuGetErrorString(Result result, const char** text) { return give_words(__func__, text, words_of(result).text); }
