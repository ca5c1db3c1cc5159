"""Each photo is a row and a file.  Numbers come from a counter in memory, which a restored database can outrun."""

import itertools
import os
import zlib
from pathlib import Path

from django.core.wsgi import get_wsgi_application
from django.db import connection
from django.http import JsonResponse
from django.urls import path

application = get_wsgi_application()

from .models import Photo  # noqa: E402

PHOTOS = Path("/photos")
_numbers = itertools.count(max((photo.id for photo in Photo.objects.all()), default=0) + 1)
connection.close()


def count(request):
    return JsonResponse({"photos": Photo.objects.count()})


def photos(request):
    if request.method == "POST":
        photo = Photo(next(_numbers), request.body.decode())
        with (PHOTOS / f"photo-{photo.caption}").open("wb") as file:
            file.write(request.body)
            file.flush()
            os.fsync(file)
        photo.save(force_insert=True)
        return JsonResponse({"id": photo.id})
    files = {file.name: file.read_text() for file in PHOTOS.glob("photo-*")}
    return JsonResponse({photo.caption: files.get(f"photo-{photo.caption}") for photo in Photo.objects.order_by("id")})


def archive(request):
    files = sorted(PHOTOS.glob("archive/*/*"))
    return JsonResponse({"files": len(files), "sum": sum(zlib.crc32(file.read_bytes()) for file in files)})


urlpatterns = [path("", count), path("photos", photos), path("archive", archive)]
