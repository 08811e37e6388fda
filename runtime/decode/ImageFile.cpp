//===- ImageFile.cpp - JPEG and PNG files ---------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// libjpeg and libpng report errors by longjmp. Whatever has a destructor
// therefore lives outside the functions that call setjmp.
//
//===----------------------------------------------------------------------===//

#include "decode/ImageFile.h"

#include "io/File.h"

#include <algorithm>
#include <csetjmp>
#include <cstdio>
#include <jpeglib.h>
#include <png.h>

// Needs jpeglib.h first.
#include <jerror.h>

using namespace partita;

namespace {

constexpr std::int64_t kMostPixels = std::int64_t(1) << 28;

/// A decoder returns only a picture's size, its colours as RGB or CMYK, or the
/// numbers that the file stores. A channel of 16 bits counts as two, of which
/// the first is the high byte.
enum class Decoding { size, colours, numbers };

void allocate(Image &image, std::int64_t height, std::int64_t width,
              std::int64_t channels) {
  if (height * width > kMostPixels)
    throw Error("it has " + std::to_string(height * width) +
                " pixels, expected at most " + std::to_string(kMostPixels));
  image = {height, width, channels};
  image.pixels.resize(height * width * channels);
}

class JpegDecoder {
public:
  ~JpegDecoder() { jpeg_destroy_decompress(&info); }

  void decode(std::string_view file, Decoding decoding, Image &image) {
    if (decoding == Decoding::numbers)
      throw Error("JPEG blurs the numbers of a mask, expected PNG");
    info.err = jpeg_std_error(&errors);
    info.client_data = this;
    errors.error_exit = fail;
    // Other warnings are common in files that every viewer shows.
    errors.emit_message = [](j_common_ptr state, int) {
      if (state->err->msg_code == JWRN_JPEG_EOF)
        fail(state);
    };
    if (setjmp(failed))
      throw Error(message);
    jpeg_create_decompress(&info);
    jpeg_mem_src(&info, reinterpret_cast<const unsigned char *>(file.data()),
                 file.size());
    jpeg_read_header(&info, TRUE);
    if (decoding == Decoding::size)
      return allocate(image, info.image_height, info.image_width, 0);
    allocate(image, info.image_height, info.image_width,
             info.num_components == 4 ? 4 : 3);
    info.out_color_space = image.channels == 4 ? JCS_CMYK : JCS_RGB;
    jpeg_start_decompress(&info);
    while (info.output_scanline < info.output_height) {
      JSAMPROW row =
          &image.pixels[info.output_scanline * image.width * image.channels];
      jpeg_read_scanlines(&info, &row, 1);
    }
  }

private:
  static void fail(j_common_ptr state) {
    auto *self = static_cast<JpegDecoder *>(state->client_data);
    state->err->format_message(state, self->message);
    std::longjmp(self->failed, 1);
  }

  jpeg_decompress_struct info = {};
  jpeg_error_mgr errors = {};
  std::jmp_buf failed;
  char message[JMSG_LENGTH_MAX] = {};
};

class PngDecoder {
public:
  ~PngDecoder() { png_destroy_read_struct(&png, &info, nullptr); }

  void decode(std::string_view file, Decoding decoding, Image &image) {
    unread = file;
    png = png_create_read_struct(PNG_LIBPNG_VER_STRING, &message, fail,
                                 [](png_structp, const char *) {});
    info = png_create_info_struct(png);
    if (!info)
      throw std::bad_alloc();
    if (setjmp(png_jmpbuf(png)))
      throw Error(message);
    png_set_read_fn(png, &unread, take);
    png_read_info(png, info);
    if (decoding == Decoding::size)
      return allocate(image, png_get_image_height(png, info),
                      png_get_image_width(png, info), 0);
    if (decoding == Decoding::colours) {
      png_set_expand(png);
      png_set_gray_to_rgb(png);
    } else {
      png_set_packing(png);
    }
    png_set_strip_alpha(png);
    int passes = png_set_interlace_handling(png);
    png_read_update_info(png, info);
    allocate(image, png_get_image_height(png, info),
             png_get_image_width(png, info),
             png_get_channels(png, info) * png_get_bit_depth(png, info) / 8);
    for (int pass = 0; pass < passes; ++pass)
      for (std::int64_t y = 0; y < image.height; ++y)
        png_read_row(png, &image.pixels[y * image.width * image.channels],
                     nullptr);
  }

private:
  static void fail(png_structp state, const char *what) {
    *static_cast<std::string *>(png_get_error_ptr(state)) = what;
    png_longjmp(state, 1);
  }

  static void take(png_structp state, png_bytep out, std::size_t count) {
    auto &rest = *static_cast<std::string_view *>(png_get_io_ptr(state));
    if (rest.copy(reinterpret_cast<char *>(out), count) < count)
      png_error(state, "it is truncated");
    rest.remove_prefix(count);
  }

  png_structp png = nullptr;
  png_infop info = nullptr;
  std::string_view unread;
  std::string message;
};

/// JPEG files store inks inverted: 255 is none.
void cmykToRgb(Image &image) {
  std::uint8_t *out = image.pixels.data();
  for (std::size_t at = 0; at < image.pixels.size(); at += 4)
    for (int c = 0; c < 3; ++c)
      *out++ = (image.pixels[at + c] * image.pixels[at + 3] + 127) / 255;
  image.channels = 3;
  image.pixels.resize(out - image.pixels.data());
}

void joinBytesOfLevels(Image &image) {
  image.channels /= 2;
  image.deepPixels.resize(image.pixels.size() / 2);
  for (std::size_t i = 0; i < image.deepPixels.size(); ++i)
    image.deepPixels[i] = image.pixels[2 * i] << 8 | image.pixels[2 * i + 1];
  image.pixels = {};
}

/// The luma of ITU-R BT.601, in units of 2^-16.
template <typename Level> void rgbToGrey(std::vector<Level> &levels) {
  std::size_t count = levels.size() / 3;
  for (std::size_t i = 0; i < count; ++i) {
    const Level *rgb = &levels[3 * i];
    levels[i] =
        (19595U * rgb[0] + 38470U * rgb[1] + 7471U * rgb[2] + 32768U) >> 16;
  }
  levels.resize(count);
}

Error undecodable(const std::string &path, const std::string &why) {
  return Error("cannot decode '" + path + "': " + why +
               "; replace or remove the file");
}

enum class ImageFormat { jpeg, png };

ImageFormat formatOf(const MappedFile &file) {
  if (file.text().substr(0, 2) == "\xff\xd8")
    return ImageFormat::jpeg;
  if (file.text().substr(0, 4) == "\x89PNG")
    return ImageFormat::png;
  throw undecodable(file.path(),
                    file.size() ? "it is neither JPEG nor PNG" : "it is empty");
}

Image decode(const std::string &path, Decoding decoding) {
  MappedFile file(path);
  ImageFormat format = formatOf(file);
  Image image;
  try {
    if (format == ImageFormat::jpeg)
      JpegDecoder().decode(file.text(), decoding, image);
    else
      PngDecoder().decode(file.text(), decoding, image);
  } catch (const Error &error) {
    throw undecodable(path, error.what());
  }
  return image;
}

} // namespace

Dims partita::readImageSize(const std::string &path) {
  Image image = decode(path, Decoding::size);
  return {image.height, image.width};
}

Mask partita::readMask(const std::string &path) {
  Image image = decode(path, Decoding::numbers);
  std::int64_t width = image.channels % 2 == 0 ? 2 : 1;
  Mask mask{image.height, image.width};
  mask.values.resize(image.height * image.width);
  const std::uint8_t *pixel = image.pixels.data();
  for (std::uint16_t &value : mask.values) {
    // Some programs save grey levels as three equal channels.
    if (!std::equal(pixel + width, pixel + image.channels, pixel))
      throw Error("'" + path +
                  "' has colours, expected a mask whose grey levels or palette "
                  "indices are the classes; map the colours to numbers, once "
                  "or in a Dataset");
    value = width == 1 ? pixel[0] : pixel[0] << 8 | pixel[1];
    pixel += image.channels;
  }
  return mask;
}

void partita::checkImageSignature(const std::string &path) {
  formatOf(MappedFile(path));
}

Image partita::readImage(const std::string &path, std::int64_t channels) {
  Image image = decode(path, Decoding::colours);
  if (image.channels == 4)
    cmykToRgb(image);
  else if (image.channels == 6)
    joinBytesOfLevels(image);
  if (channels == 1) {
    rgbToGrey(image.pixels);
    rgbToGrey(image.deepPixels);
    image.channels = 1;
  }
  return image;
}
